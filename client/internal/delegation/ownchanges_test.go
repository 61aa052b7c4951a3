package delegation_test

import (
	"testing"
	"time"

	"github.com/capstan-fs/capstan/caps"
	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/kernelcache"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// slowKernel has a thread that applies its reply when applied is closed.
type slowKernel struct {
	kernelcache.Namer
	applied chan struct{}
}

func (slowKernel) Attrs(wire.Ino) {}
func (slowKernel) Always() bool   { return false }

func (k slowKernel) TookIn([]uint32, time.Duration) []uint32 {
	<-k.applied
	return nil
}

// mount adds a kernel that trusts the absence of the name "a".
func (s scene) mount() (apply func()) {
	cache, kernel := kernelcache.New(s.Inodes, s.Files), slowKernel{applied: make(chan struct{})}
	s.Alone(func(*op.Op) { cache.Connect(kernel) })
	s.m.Kernel, s.Caps.Kernel = cache, cache
	s.Caller.PID, s.Caller.Thread = 42, true
	s.With(s.Root, func(o *op.Op) {
		cache.Trust(o, s.Root, "a", nil, &inode.Entry{})
		cache.Written(s.Root, false, "a")
	})
	return func() {
		close(kernel.applied)
		s.Pass(time.Millisecond)
	}
}

func (s scene) answers(name string) (known bool) {
	s.With(s.Root, func(*op.Op) { _, known = s.Root.Entry(name) })
	return known
}

func created(held bool) wire.Reply { return wire.Reply{Target: ct.Stat(7, ct.Shared), Held: held} }

func TestCacheDoesNotAnswerForANameThatIsBeingChanged(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		x, r := s.create("a").Waits(), w.Asked(wire.OpCreate)
		ct.Equal(w, "hold", r.Flags&wire.ReqHold, 0)
		ct.Equal(w, "that name and another", []bool{s.answers("a"), s.answers("b")}, []bool{false, true})
		ct.Equal(w, "the directory's attributes", w.Root.Shows(inode.StatMask), false)
		w.Reply(r, created(false))
		x.Ends(nil)
		ct.Equal(w, "after the reply", s.answers("a"), true)
	})
}

func TestHoldEndsWhenTheKernelHasAppliedTheReply(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		apply := s.mount()
		x, r := s.create("a").Waits(), w.Asked(wire.OpCreate)
		ct.Equal(w, "hold", r.Flags&wire.ReqHold, wire.ReqHold)
		ct.Equal(w, "early in the hold", s.answers("a"), true)
		w.Pass(wire.MaxChangeHold / 2)
		ct.Equal(w, "before the hold can run out", s.answers("a"), false)
		w.Reply(r, created(true))
		x.Ends(nil)
		w.Pass(time.Millisecond)
		ct.None[*wire.ChangeApplied](w)
		apply()
		ct.Equal(w, "applied", ct.One[*wire.ChangeApplied](w).Tid, r.Tid)
	})
}

func TestNextRequestOfTheThreadEndsItsHold(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.mount()
		x, r := s.create("a").Waits(), w.Asked(wire.OpCreate)
		w.Reply(r, created(true))
		x.Ends(nil)
		s.create("b").Waits()
		ct.Equal(w, "applied", ct.One[*wire.ChangeApplied](w).Tid, r.Tid)
		ct.Equal(w, "hold of a name without a timeout", w.Asked(wire.OpCreate).Flags&wire.ReqHold, 0)
	})
}

func TestRecallWaitsUntilTheKernelHasAppliedTheLastChange(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		apply := s.mount()
		s.delegate()
		w.With(w.Root, func(o *op.Op) {
			st := ct.DirStat(wire.RootIno, ct.Shared)
			st.Cap.Seq++
			w.Caps.ApplyStat(w.Root.At, w.Root, st)
		})
		ct.None[*wire.CapUpdate](w)
		ct.Equal(w, "acted on", w.Root.Cap.Applied() == w.Root.Cap.Seq(), false)
		apply()
		ct.Equal(w, "retained", ct.One[*wire.CapUpdate](w).Retained&caps.FileExcl, 0)
	})
}
