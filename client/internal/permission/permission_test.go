package permission_test

import (
	"errors"
	"syscall"
	"testing"

	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const owner, stranger = 1000, 1001

func run(t *testing.T, uid uint32, test func(*ct.World, *permission.Checker)) {
	ct.Run(t, func(w *ct.World) {
		w.Caller = op.Caller{UID: uid, GID: uid, Thread: true} // without a PID, only its ids are known
		test(w, &permission.Checker{Inodes: w.Inodes, Requests: w.Requests, Change: w.Requests.Do})
	})
}

func owned(ino wire.Ino, uid, mode uint32) *wire.InodeStat {
	st := ct.Stat(ino, ct.Sole)
	st.Attr.UID, st.Attr.GID, st.Attr.Mode = uid, uid, syscall.S_IFREG|mode
	return st
}

func TestStickyDirectoryGoesByTheCurrentOwner(t *testing.T) {
	for uid, want := range map[uint32]error{owner: nil, stranger: syscall.EPERM} {
		run(t, uid, func(w *ct.World, c *permission.Checker) {
			w.Root.Attr.Mode |= syscall.S_ISVTX
			r := &wire.Request{Op: wire.OpUnlink, Name: "a"}
			x := w.Go(w.Root, func(o *op.Op) error { return c.Removal(o, w.Root, w.Root, r, false) })
			w.Reply(w.Asked(wire.OpLookup), wire.Reply{Target: owned(7, owner, 0o666)})
			x.Ends(want)
			if want == nil {
				ct.Equal(w, "condition", r.Expect, &wire.Expect{Name: new(wire.Ino(7))})
			}
		})
	}
}

func TestChmodIsCheckedAgainAfterAChownElsewhere(t *testing.T) {
	run(t, 0, func(w *ct.World, c *permission.Checker) {
		w.Caller.Squash() // which makes its credentials exact
		in := w.Cache(owned(7, wire.Nobody, 0o644))
		x := w.Go(in, func(o *op.Op) error {
			return ct.Err(c.AsOwner(o, in, &wire.Request{Op: wire.OpSetattr, Ino: 7, Set: wire.SetMode}))
		})
		r := w.Asked(wire.OpSetattr)
		ct.Equal(w, "condition", r.Expect, &wire.Expect{Owner: true})
		w.Refuse(r, permission.ErrUnexpected)
		w.Reply(w.Asked(wire.OpGetattr), wire.Reply{Target: owned(7, stranger, 0o644)})
		x.Ends(syscall.EPERM)
	})
}

func TestCreateThatFindsAFile(t *testing.T) {
	for _, c := range []struct {
		uid, mode, flags uint32
		want             error
	}{
		{owner, 0o600, syscall.O_RDWR, nil},
		{stranger, 0o666, syscall.O_RDWR, nil},
		{stranger, 0o666, syscall.O_NOATIME, syscall.EPERM},
		{stranger, 0o660, syscall.O_RDWR, permission.ErrUnchecked}, // its groups are unknown
	} {
		run(t, c.uid, func(w *ct.World, permit *permission.Checker) {
			in := w.Cache(owned(7, owner, c.mode))
			w.Go(in, func(o *op.Op) error { return permit.OpenExisting(o, w.Root, in, c.flags) }).Ends(c.want)
		})
	}
}

func TestFlagsLimitWrites(t *testing.T) {
	for _, c := range []struct {
		flags                   wire.InodeFlags
		openedToAppend, appends bool
		want                    error
	}{
		{wire.InodeImmutable, true, true, syscall.EPERM},
		{wire.InodeAppendOnly, true, true, nil},
		{wire.InodeAppendOnly, true, false, syscall.EPERM},
		{wire.InodeAppendOnly, false, false, nil}, // it was opened before, as on ext4
	} {
		run(t, owner, func(w *ct.World, permit *permission.Checker) {
			h := &inode.Handle{Inode: w.File(7, ct.Sole), Append: c.openedToAppend}
			h.Inode.Flags = c.flags
			w.Go(h.Inode, func(o *op.Op) error { return permit.Write(o, h, c.appends, false) }).Ends(c.want)
		})
	}
}

func TestWriteRemovesPrivileges(t *testing.T) {
	for uid, clearsSetuid := range map[uint32]bool{0: false, owner: true} {
		run(t, uid, func(w *ct.World, c *permission.Checker) {
			st := owned(7, owner, syscall.S_ISUID|0o755)
			st.Xattrs = []wire.KV{{Key: "security.capability"}}
			h := &inode.Handle{Inode: w.Cache(st)}
			x := w.Go(h.Inode, func(o *op.Op) error { return c.Write(o, h, false, false) })
			if clearsSetuid {
				r := w.Asked(wire.OpSetattr)
				ct.Equal(w, "change", r.Set, wire.SetKillSuid)
				w.Reply(r, wire.Reply{})
			}
			w.Refuse(w.Asked(wire.OpRmxattr), syscall.ENODATA) // another host was faster
			x.Ends(nil)
		})
	}
}

type idmapped struct {
	op.Idmapped
	w *ct.World
}

func (k idmapped) RefreshAuth(ino wire.Ino, _, _ bool) error {
	k.w.Note("refresh %d", ino)
	return nil
}

func TestIdmappedCallerGoesBackToAKernelWithAnOldOwner(t *testing.T) {
	run(t, stranger, func(w *ct.World, c *permission.Checker) {
		in := w.Cache(owned(7, stranger, 0o644))
		in.KernelRef()
		w.Cache(owned(7, owner, 0o644))
		w.Caller.Idmapped = idmapped{w: w}
		w.Caller.Kernel = w.Caller.Idmapped
		w.Go(in, func(o *op.Op) error { return c.Link(o, in) }).Ends(syscall.ESTALE)
		w.Noted("refresh 7")
		w.Go(in, func(o *op.Op) error { return c.Link(o, in) }).Ends(nil)
	})
}

// unreachable is a kernel whose mount has been detached.
type unreachable struct{ op.Idmapped }

func (unreachable) RefreshAuth(wire.Ino, bool, bool) error { return syscall.ENOENT }

func TestTheClientChecksWhatAKernelWithAnOldModeHasAllowed(t *testing.T) {
	calls := map[string]func(*permission.Checker, *op.Op, *inode.Inode) error{
		"open": func(c *permission.Checker, o *op.Op, in *inode.Inode) error { return c.Open(o, in, syscall.O_RDONLY) },
		"exec": func(c *permission.Checker, o *op.Op, in *inode.Inode) error { return c.Open(o, in, perm.ForExec) },
		"truncate": func(c *permission.Checker, o *op.Op, in *inode.Inode) error {
			return c.ConfirmSetattr(o, in, wire.SetSize)
		},
		"touch": func(c *permission.Checker, o *op.Op, in *inode.Inode) error {
			return c.ConfirmSetattr(o, in, wire.SetMtimeNow)
		},
	}
	for name, call := range calls {
		for refusal, ids := range map[error]op.Idmapped{syscall.EACCES: nil, syscall.ESTALE: unreachable{}} {
			run(t, 0, func(w *ct.World, c *permission.Checker) {
				in := w.Cache(owned(7, owner, 0o777))
				in.KernelRef()
				w.Cache(owned(7, owner, 0o700))
				w.Caller.Squash() // which makes its credentials exact
				w.Caller.Idmapped = ids
				use := func(o *op.Op) error { return errors.Join(c.Adopt(o, in), call(c, o, in)) }

				w.Caller.Kernel = unreachable{}
				w.Go(in, use).Ends(refusal)

				w.Caller.Kernel = idmapped{w: w} // this kernel takes the mode, and so refuses the call itself
				var want error
				if name == "touch" && ids == nil { // the kernel may have let a former owner pass
					want = refusal
				}
				w.Go(in, use).Ends(want)
				w.Noted("refresh 7")
			})
		}
	}
}
