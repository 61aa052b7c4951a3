package reply_test

import (
	"cmp"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

func run(t *testing.T, test func(*ct.World)) {
	ct.Run(t, func(w *ct.World) {
		w.AddReplies()
		test(w)
	})
}

// ask sends a request, about the root unless it names another inode, and lets the rank reply.
func ask(w *ct.World, r wire.Request, m wire.Reply) *ct.Operation {
	r.Ino = cmp.Or(r.Ino, wire.RootIno)
	x := w.Go(nil, func(o *op.Op) error { return w.Requests.Run(o, &r) })
	w.Reply(w.Asked(r.Op), m)
	return x
}

// entries says what the names a and b of the root lead to.
func entries(w *ct.World) (s string) {
	for _, name := range []string{"a", "b"} {
		if ino, known := w.Root.Entry(name); known {
			s += fmt.Sprintf("%s=%d ", name, ino)
		}
	}
	return strings.TrimSpace(s)
}

var found = wire.Reply{Target: ct.Stat(7, ct.Shared)}

func TestNameIsCachedOnlyUnderFsOrALease(t *testing.T) {
	for _, c := range []struct {
		dir   caps.Bits
		lease *wire.Lease
		want  string
	}{{ct.Shared, nil, "a=7 b=0"}, {caps.Pin, &wire.Lease{}, "a=7 b=0"}, {caps.Pin, nil, ""}} {
		run(t, func(w *ct.World) {
			w.Grant(w.Root, c.dir)
			ask(w, wire.Request{Op: wire.OpLookup, Name: "a"}, wire.Reply{Target: ct.Stat(7, ct.Shared), Lease: c.lease}).Ends(nil)
			ask(w, wire.Request{Op: wire.OpLookup, Name: "b"}, wire.Reply{Errno: uint32(syscall.ENOENT), Lease: c.lease}).Ends(syscall.ENOENT)
			ct.Equal(w, fmt.Sprintf("%+v", c), entries(w), c.want)
		})
	}
}

func TestOwnChangeUpdatesTheNames(t *testing.T) {
	rename := wire.Request{Op: wire.OpRename, Name: "a", NewDir: wire.RootIno, NewName: "b"}
	exchange := rename
	exchange.RenameFlags = wire.RenameExchange
	for _, c := range []struct {
		b    wire.Ino // 0: it was never looked up
		r    wire.Request
		want string
	}{
		{8, wire.Request{Op: wire.OpUnlink, Name: "a"}, "a=0 b=8"},
		{8, rename, "a=0 b=7"},
		{8, exchange, "a=8 b=7"},
		{7, rename, "a=7 b=7"}, // two links of one inode
		{0, rename, ""},        // which they may be
	} {
		run(t, func(w *ct.World) {
			ask(w, wire.Request{Op: wire.OpLookup, Name: "a"}, found).Ends(nil)
			if c.b != 0 {
				ask(w, wire.Request{Op: wire.OpLookup, Name: "b"}, wire.Reply{Target: ct.Stat(c.b, ct.Shared)}).Ends(nil)
			}
			ask(w, c.r, wire.Reply{}).Ends(nil)
			ct.Equal(w, fmt.Sprint(c.r.Op, " with b=", c.b), entries(w), c.want)
			ct.Equal(w, "the directory's mtime is known", w.Root.Knows(wire.MaskFile), c.b == 7)
		})
	}
}

func TestLookupFromBeforeAnOwnChangeIsNotCached(t *testing.T) {
	run(t, func(w *ct.World) {
		x := w.Go(nil, func(o *op.Op) error { return ct.Err(w.Requests.Resolve(o, w.Root, "a", true)) })
		w.Requests.Outdate(w.Root)
		w.Reply(w.Asked(wire.OpLookup), found)
		x.Ends(nil)
		ct.Equal(w, "names", entries(w), "")
	})
}

func TestCreationEndsWhenItIsDurable(t *testing.T) {
	run(t, func(w *ct.World) {
		w.Replies.Created = func(in *inode.Inode) { w.Note("created %d", in.Ino) }
		progress := &mountstate.Progress{}
		w.Caller.Progress = progress
		ask(w, wire.Request{Op: wire.OpCreate, Name: "a"}, wire.Reply{Early: true, Target: ct.Stat(7, ct.Sole)}).Ends(nil)
		ct.Equal(w, "for a successor", *progress, mountstate.Progress{Tid: 1, Ino: 7, Stage: mountstate.Applied})
		w.Noted()
		w.Deliver(0, &wire.Safe{Tid: 1})
		w.Noted("created 7")
	})
}

// It may be a working directory that another host has removed.
func TestRemovedDirectoryAnswersAsALocalOneWould(t *testing.T) {
	for _, c := range []struct {
		r    wire.Request
		want error
	}{
		{wire.Request{Op: wire.OpGetattr, Ino: 7}, nil},
		{wire.Request{Op: wire.OpReaddir, Ino: 7}, nil},
		{wire.Request{Op: wire.OpMkdir, Ino: 7, Name: "a"}, syscall.ENOENT},
		{wire.Request{Op: wire.OpRename, Name: "a", NewDir: 7, NewName: "a"}, syscall.ENOENT},
		{wire.Request{Op: wire.OpLookup, Ino: 7, Name: "."}, syscall.ESTALE},
		{wire.Request{Op: wire.OpGetattr, Ino: 8}, syscall.ESTALE},
	} {
		run(t, func(w *ct.World) {
			dir := w.Cache(ct.DirStat(7, caps.Pin))
			dir.KernelRef()
			ask(w, c.r, wire.Reply{Errno: uint32(syscall.ESTALE)}).Ends(c.want)
			ct.Equal(w, "a link count of 0", dir.Attr.Nlink == 0, c.r.Op == wire.OpGetattr && c.want == nil)
		})
	}
}
