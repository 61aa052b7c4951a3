package inline_test

import (
	"fmt"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inline"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

func run(t *testing.T, test func(*ct.World, *inline.Cache)) {
	ct.Run(t, func(w *ct.World) {
		w.AddCaps()
		c := &inline.Cache{Inodes: w.Inodes, Caps: w.Caps}
		w.Caps.Inline = c.Apply
		test(w, c)
	})
}

// show lets the rank show an inline file.
func show(w *ct.World, ino wire.Ino, bits caps.Bits, data []byte) *inode.Inode {
	in, st := w.File(ino, caps.Pin), ct.Stat(ino, bits)
	st.Cap.Inline, st.InlineData = true, data
	w.Deliver(0, &wire.CapGrant{Op: wire.CapGrantOp, Stat: *st})
	return in
}

// The file has no object to write to or to read from.
func TestCapsThatMustNotBeUsed(t *testing.T) {
	run(t, func(w *ct.World, _ *inline.Cache) {
		ct.Equal(w, "with the data", show(w, 7, ct.Sole, []byte("x")).Cap.Issued(), ct.Reader)
		ct.Equal(w, "without it", show(w, 8, ct.Reader, nil).Cap.Issued(), ct.Shared)
		ct.Equal(w, "without Fc", show(w, 9, ct.Shared|caps.FileRd, []byte("x")).Cap.Issued(), ct.Shared)
	})
}

func TestReadIsServedWhileTheCapSaysInline(t *testing.T) {
	run(t, func(w *ct.World, c *inline.Cache) {
		in := show(w, 7, ct.Reader, []byte("hello"))
		read := func(off uint64) {
			w.Go(in, func(o *op.Op) error {
				data, ok, err := c.Read(o, &inode.Handle{Inode: in}, extent.At(off, 3))
				w.Note("%s,%v", data, ok)
				return err
			}).Ends(nil)
		}
		read(1)
		read(3)
		read(9)
		w.Grant(in, ct.Reader)
		read(1)
		w.Noted("ell,true", "lo,true", ",true", ",false")
	})
}

func TestFullCacheEvictsTheOldestUnusedFileWithItsCaps(t *testing.T) {
	run(t, func(w *ct.World, _ *inline.Cache) {
		data := make([]byte, 9<<20)
		show(w, 7, ct.Reader, data).Ref()
		for ino := wire.Ino(8); ino <= 10; ino++ {
			show(w, ino, ct.Reader, data)
		}
		for ino, kept := range map[wire.Ino]bool{7: true, 8: false, 9: true, 10: true} {
			in := w.Inodes.Get(ino)
			ct.Equal(w, fmt.Sprint("data and Fr of ", ino), []bool{in.Inline.Data() != nil, in.Holds(caps.FileRd)}, []bool{kept, kept})
		}
	})
}
