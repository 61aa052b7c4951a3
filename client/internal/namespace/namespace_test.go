package namespace_test

import (
	"fmt"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/prefetch"
	"github.com/capstan-fs/capstan/wire"
)

type kernel struct {
	ct.Nothing
	w *ct.World
}

func (k kernel) Trust(_ *op.Op, _ *inode.Inode, name string, _ *inode.Inode, _ *inode.Entry) {
	k.w.Note("trust %s", name)
}

func (k kernel) Expire(_ *op.Op, _ *inode.Inode, pass func(string) bool) {
	k.w.Note("expire a: %v, b: %v", pass("a"), pass("b"))
}

func run(t *testing.T, test func(*ct.World, *namespace.Namespace)) {
	ct.Run(t, func(w *ct.World) {
		w.AddFiles()
		f := w.Files
		changes := &delegation.Manager{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Caps: w.Caps,
			Kernel: ct.Nothing{}}
		test(w, &namespace.Namespace{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Changes: changes,
			Files: f, Data: w.Data, Walk: prefetch.New(w.Requests, f, 0, 0), Quotas: f.Quotas, Permit: f.Permit, Atimes: f.Atimes, Kernel: kernel{w: w}})
	})
}

func TestLookupAsksOnceAndTrustsOnlyCoveredNames(t *testing.T) {
	run(t, func(w *ct.World, n *namespace.Namespace) {
		lookup := func() *ct.Operation {
			return w.Go(w.Root, func(o *op.Op) error { return ct.Err(n.Lookup(o, w.Root, "a")) })
		}
		lookup()
		w.Reply(w.Asked(wire.OpLookup), wire.Reply{Target: ct.Stat(7, ct.Shared)})
		lookup().Ends(nil)
		w.Noted("trust a", "trust a")
		w.Grant(w.Root, caps.Pin)
		x := lookup()
		w.Reply(w.Asked(wire.OpLookup), wire.Reply{Target: ct.Stat(7, ct.Shared)})
		x.Ends(nil)
		w.Noted()
		ct.Equal(w, "references of the kernel", w.Inodes.Get(7).Kernel.Lookups(), 3)
	})
}

func TestListingIsCachedOnlyIfFsLastedThroughout(t *testing.T) {
	for _, lasts := range []bool{true, false} {
		run(t, func(w *ct.World, n *namespace.Namespace) {
			h := w.Open(w.Root, 0)
			for cookie := uint64(0); cookie <= 10; cookie += 10 {
				x := w.Go(w.Root, func(o *op.Op) error {
					_, _, err := n.Rows(o, h, cookie)
					return err
				})
				w.Reply(w.Asked(wire.OpReaddir), wire.Reply{End: cookie > 0,
					Entries: []wire.DirEntry{{Name: fmt.Sprint(cookie), Ino: 7, Cookie: cookie + 10}}})
				x.Ends(nil)
				if !lasts && cookie == 0 {
					w.Grant(w.Root, caps.Pin)
					w.Grant(w.Root, ct.Shared)
				}
			}
			ct.Equal(w, "both rows are cached", len(w.Root.Listing()) == 2, lasts)
		})
	}
}

// If the client died in between, both versions would be gone.
func TestRenameOverAFileWaitsForBufferedData(t *testing.T) {
	run(t, func(w *ct.World, n *namespace.Namespace) {
		w.Buffer(w.File(7, ct.Sole), "new", 0)
		w.Root.AsDir().Names.LearnAll([]wire.DirEntry{{Name: "a", Ino: 7}})
		release := w.Objects.Hold()
		w.Go(w.Root, func(o *op.Op) error {
			return n.Remove(o, w.Root, w.Root, wire.Request{Op: wire.OpRename, Ino: 1, Name: "a", NewDir: 1, NewName: "b"})
		})
		r := w.Asked(wire.OpRename)
		ct.Equal(w, "condition while the name seems free", r.Expect, &wire.Expect{NewName: new(wire.Ino)})
		w.Refuse(r, permission.ErrUnexpected)
		w.AskedAll()
		release()
		ct.Equal(w, "condition after that", w.Asked(wire.OpRename).Expect, nil)
	})
}

func TestKilledChangeExpiresItsNameAndCountsUntilTheReply(t *testing.T) {
	run(t, func(w *ct.World, n *namespace.Namespace) {
		w.Go(w.Root, func(o *op.Op) error {
			return n.Remove(o, w.Root, w.Root, wire.Request{Op: wire.OpUnlink, Ino: 1, Name: "a"})
		}).Kill().Ends(op.ErrInterrupted)
		w.Noted("expire a: true, b: false", "expire a: true, b: false") // as source and as destination
		ct.Equal(w, "changing", w.Root.Dir.Timeouts.Changing(), true)
		w.Reply(w.Asked(wire.OpUnlink), wire.Reply{})
		ct.Equal(w, "changing after the reply", w.Root.Dir.Timeouts.Changing(), false)
	})
}

func TestTimesAreSetLocallyOnlyUnderFx(t *testing.T) {
	for bits, local := range map[caps.Bits]bool{ct.Sole: true, ct.Sole &^ caps.FileExcl: false} {
		run(t, func(w *ct.World, n *namespace.Namespace) {
			in, then := w.File(7, bits), wire.Time{Sec: 5}
			w.Buffer(in, "data", 0)
			w.Go(in, func(o *op.Op) error { return ct.Err(n.Setattr(o, in, wire.SetMtime, wire.SetAttr{Mtime: then})) })
			ct.Equal(w, "set, still buffered, nothing asked",
				[]bool{in.Attr.Mtime == then, in.Buffer != nil, len(ct.Sent[*wire.Request](w)) == 0}, []bool{local, local, local})
		})
	}
}

func TestCreateIsRepeatedIfTheFileThatItFoundIsGone(t *testing.T) {
	run(t, func(w *ct.World, n *namespace.Namespace) {
		x := w.Go(w.Root, func(o *op.Op) error {
			e, h, err := n.Create(o, w.Root, wire.Request{Op: wire.OpCreate, Ino: 1, Name: "a", OpenFlags: syscall.O_WRONLY | syscall.O_TRUNC})
			w.Note("%d, open: %v", e.Ino, h != nil)
			return err
		})
		w.Reply(w.Asked(wire.OpCreate), wire.Reply{Existed: true, Target: ct.Stat(7, ct.Shared)})
		w.Refuse(w.Asked(wire.OpSetattr), syscall.ESTALE)
		w.Reply(w.Asked(wire.OpCreate), wire.Reply{Early: true, Target: ct.Stat(8, ct.Sole)})
		x.Ends(nil)
		w.Noted("8, open: true")
	})
}
