package dormant_test

import (
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/dormant"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// scene is a directory with its read delegation, and room for one dormant cap.
type scene struct {
	*ct.World
	caps *dormant.Caps
	dir  *inode.Inode
}

func run(t *testing.T, test func(scene)) {
	ct.Run(t, func(w *ct.World) {
		w.AddReplies()
		s := scene{w, &dormant.Caps{Live: w.Caps, Limit: 2500}, w.Cache(ct.DirStat(5, ct.Shared))}
		s.delegate()
		s.release(10, "f")
		test(s)
	})
}

func (s scene) delegate() {
	s.With(s.dir, func(*op.Op) { s.dir.AsDir(); s.caps.Reading(s.dir) })
	s.Reply(s.Asked(wire.OpGetattr), wire.Reply{Target: ct.DirStat(5, ct.Shared|caps.FileCache)})
}

func (s scene) release(ino wire.Ino, name string) {
	in := s.File(ino, wire.DormantCaps)
	s.Alone(func(*op.Op) {
		in.Version, in.Embedded = 7, true
		in.LocateAt(s.dir, name)
		s.caps.Retire(in)
		s.Caps.Forget(in)
		s.Inodes.Remove(in)
	})
}

func (s scene) wake(name string) (in *inode.Inode) {
	s.With(s.dir, func(o *op.Op) { in = s.caps.Wake(o, s.dir, name) })
	return in
}

func TestAWokenCapServesUntilTheRankRefusesIt(t *testing.T) {
	run(t, func(s scene) {
		s.release(11, "beyond the limit")
		ct.Equal(s, "the second is woken", s.wake("beyond the limit") != nil, false)
		in := s.wake("f")
		ct.Equal(s, "version before the reply", in.ContentVersion(), 7)
		r := s.Asked(wire.OpLookup)
		ct.Equal(s, "asynchronous", r.Flags&wire.ReqAsync != 0 && r.GivenIno == 10, true)
		s.Refuse(r, syscall.EAGAIN)
		ct.Equal(s, "version after a refusal", in.ContentVersion(), 0)
		ct.Equal(s, "woken again", s.wake("f") != nil, false)
	})
}

func TestDormantCapsEnd(t *testing.T) {
	for name, end := range map[string]func(scene){
		"revoke":         func(s scene) { s.Grant(s.dir, ct.Shared) },
		"gap in Fc":      func(s scene) { s.Grant(s.dir, ct.Shared); s.Pass(5 * time.Second); s.delegate() },
		"own change":     func(s scene) { s.With(s.dir, func(*op.Op) { s.dir.Dir.Names.Changed("f") }) },
		"recall of caps": func(s scene) { s.Alone(func(*op.Op) { s.caps.Trim(s.dir.At, 0) }) },
	} {
		run(t, func(s scene) {
			end(s)
			ct.Equal(s, "woken after "+name, s.wake("f") != nil, false)
		})
	}
}
