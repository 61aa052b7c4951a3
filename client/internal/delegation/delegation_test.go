package delegation_test

import (
	"cmp"
	"errors"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

type scene struct {
	*ct.World
	m *delegation.Manager
}

// run gives the test an empty root.
func run(t *testing.T, test func(*ct.World, scene)) {
	ct.Run(t, func(w *ct.World) {
		w.AddFiles()
		m := &delegation.Manager{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests, Caps: w.Caps,
			Replies: w.Replies, Quotas: ct.Nothing{}, Kernel: ct.Nothing{}, Dirs: w.Inodes.NewSet(), Enabled: true}
		w.Replies.Delegated, w.Caps.Delegations = m.Granted, m
		w.Root.AsDir().Names.LearnAll(nil)
		test(w, scene{w, m})
	})
}

func (s scene) change(r wire.Request) *ct.Operation {
	r.Ino = cmp.Or(r.Ino, wire.RootIno)
	return s.Go(s.Root, func(o *op.Op) error {
		cl, err := s.m.Change(o, &r)
		cl.Release()
		return err
	})
}

func (s scene) create(name string) *ct.Operation {
	return s.change(wire.Request{Op: wire.OpCreate, Name: name, Mode: 0o666, Umask: 0o022})
}

// granted is a delegation with the numbers 100 and 101.
func granted() wire.Reply {
	return wire.Reply{Target: ct.DirStat(wire.RootIno, ct.Shared|caps.FileExcl),
		Delegation: &wire.Delegation{Layout: wire.PlainLayout(0, ct.ObjectSize), FirstIno: 100, Inos: 2}}
}

// delegate creates "a" as inode 100 under a delegation, and returns its request.
func (s scene) delegate() *wire.Request {
	s.Helper()
	for range 2 {
		x := s.create("a").Waits()
		s.Refuse(s.Asked(wire.OpCreate), syscall.ENOSPC)
		x.Ends(syscall.ENOSPC)
	}
	x := s.create("a")
	s.Reply(s.Asked(wire.OpDelegate), granted())
	x.Ends(nil)
	return s.Asked(wire.OpCreate)
}

func TestThirdChangeInARowIsAnsweredWithoutTheRank(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		r := s.delegate()
		ino, _ := w.Root.Entry("a")
		ct.Equal(w, "request and name", []any{r.Flags&wire.ReqAsync != 0, r.GivenIno, ino}, []any{true, wire.Ino(100), wire.Ino(100)})
		ct.Equal(w, "mode", w.Inodes.Get(100).Attr.Mode, syscall.S_IFREG|0o644)
		ct.Equal(w, "entries", w.Root.Attr.Size, 1)
	})
}

func TestOnlyCertainSuccessIsPredicted(t *testing.T) {
	for name, c := range map[string]struct {
		r       wire.Request
		entries uint64 // afterwards
		waits   bool
	}{
		"mkdir":             {wire.Request{Op: wire.OpMkdir, Name: "b"}, 2, false},
		"unlink":            {wire.Request{Op: wire.OpUnlink, Name: "a"}, 0, false},
		"rename":            {wire.Request{Op: wire.OpRename, Name: "a", NewDir: wire.RootIno, NewName: "b"}, 1, false},
		"existing name":     {wire.Request{Op: wire.OpMkdir, Name: "a"}, 1, true},
		"absent name":       {wire.Request{Op: wire.OpUnlink, Name: "b"}, 1, true},
		"rmdir of a file":   {wire.Request{Op: wire.OpRmdir, Name: "a"}, 1, true},
		"device":            {wire.Request{Op: wire.OpMknod, Name: "b", Mode: syscall.S_IFCHR}, 1, true},
		"not what was seen": {wire.Request{Op: wire.OpUnlink, Name: "a", Expect: &wire.Expect{Name: new(wire.Ino(9))}}, 1, true},
	} {
		run(t, func(w *ct.World, s scene) {
			s.delegate()
			s.change(c.r)
			ct.Equal(w, name+": synchronous", w.Asked(c.r.Op).Flags&wire.ReqAsync == 0, c.waits)
			ct.Equal(w, name+": the delegation is returned first", len(ct.Sent[*wire.CapUpdate](w)) == 1, c.waits)
			ct.Equal(w, name+": entries", w.Root.Attr.Size, c.entries)
		})
	}
}

// A second range would replace the first.
func TestOneCallerAsksForMoreNumbers(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.delegate()
		s.create("b").Ends(nil)
		c, d := s.create("c").Waits(), s.create("d").Waits()
		more := granted()
		more.Delegation.FirstIno = 200
		w.Reply(w.AskedAll(wire.OpCreate, wire.OpDelegate)[1], more)
		c.Ends(nil)
		d.Ends(nil)
		all := w.AskedAll(wire.OpCreate, wire.OpCreate)
		ct.Equal(w, "numbers", []wire.Ino{all[0].GivenIno, all[1].GivenIno}, []wire.Ino{200, 201})
	})
}

func TestDelegationEndsWithARevokeOrAPause(t *testing.T) {
	for name, end := range map[string]func(scene){
		"revoke": func(s scene) {
			s.Deliver(0, &wire.CapGrant{Op: wire.CapRevoke, Stat: *ct.DirStat(wire.RootIno, ct.Shared)})
		},
		"pause": func(s scene) {
			s.Pass(time.Second)
			s.With(nil, func(o *op.Op) { s.m.Tick(o, s.Env.Now()) })
		},
	} {
		run(t, func(w *ct.World, s scene) {
			s.delegate()
			end(s)
			ct.Equal(w, name+": retained", ct.One[*wire.CapUpdate](w).Retained, ct.Shared)
			s.create("b").Waits()
		})
	}
}

func TestRefusedChangeFailsTheNextFsync(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		w.Refuse(s.delegate(), syscall.ENOSPC)
		_, known := w.Root.Entry("a")
		failed := errors.Is(w.Root.Errors.Last(), syscall.EIO) && errors.Is(w.Inodes.Get(100).Errors.Last(), syscall.EIO)
		ct.Equal(w, "errors, and the name is known", []bool{failed, known}, []bool{true, false})
		lost, _ := w.Env.Losses.From(0)
		ct.Equal(w, "loss", lost[0].What+" "+lost[0].Path, "create /a")
	})
}

func TestSecondNameTakesAFileOutOfTheDelegation(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.delegate()
		s.change(wire.Request{Op: wire.OpLink, Name: "b", Other: 100}).Ends(nil)
		ino, _ := w.Root.Entry("b")
		ct.Equal(w, "inode, links, entries", []int{int(ino), int(w.Inodes.Get(100).Attr.Nlink), int(w.Root.Attr.Size)}, []int{100, 2, 2})
		s.change(wire.Request{Op: wire.OpUnlink, Name: "a"}).Waits()
	})
}

// A write that the rank has not heard of would move the mtime afterwards.
func TestTimesArePredictedOnlyWithNothingUnflushed(t *testing.T) {
	for _, dirty := range []bool{false, true} {
		run(t, func(w *ct.World, s scene) {
			create, then := s.delegate(), wire.Time{Sec: 5}
			in := w.Inodes.Get(100)
			if dirty {
				in.Cap.Apply(&wire.Cap{ID: in.Cap.ID(), Pending: ct.Sole}, false)
				in.MarkDirty(0)
			}
			x := s.change(wire.Request{Op: wire.OpSetattr, Ino: 100, Set: wire.SetMtime, Attr: wire.SetAttr{Mtime: then}})
			if dirty {
				x.Waits()
				return
			}
			x.Ends(nil)
			older := ct.Stat(100, ct.Reader)
			older.Cap.ID, older.Attr.Mtime = in.Cap.ID(), wire.Time{Sec: 9}
			w.Reply(create, wire.Reply{Early: true, Target: older})
			ct.Equal(w, "mtime after the reply to the create", in.Attr.Mtime, then)
		})
	}
}

func TestNewFileInheritsTheDefaultACLInsteadOfTheUmask(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.delegate()
		const ownerAndGroup = "\x02\x00\x00\x00" + "\x01\x00\x07\x00\xff\xff\xff\xff" + "\x04\x00\x07\x00\xff\xff\xff\xff" +
			"\x20\x00\x00\x00\xff\xff\xff\xff"
		w.Root.Xattrs = []wire.KV{{Key: xattr.DefaultACL, Val: []byte(ownerAndGroup)}}
		s.create("b").Ends(nil)
		ct.Equal(w, "mode", w.Inodes.Get(101).Attr.Mode, syscall.S_IFREG|0o660)
	})
}
