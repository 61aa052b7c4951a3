package filelock_test

import (
	"slices"
	"syscall"
	"testing"

	ct "github.com/capstan-fs/capstan/client/internal/clienttest"
	"github.com/capstan-fs/capstan/client/internal/filelock"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

type scene struct {
	*ct.World
	l *filelock.Locks
	h *inode.Handle
}

func run(t *testing.T, test func(*ct.World, scene)) {
	ct.Run(t, func(w *ct.World) {
		locks := &filelock.Locks{Env: w.Env, Sessions: w.Sessions, Inodes: w.Inodes, Requests: w.Requests}
		test(w, scene{w, locks, &inode.Handle{Inode: w.File(7, ct.Shared)}})
	})
}

func (s scene) set(typ wire.LockType, wait bool) *ct.Operation {
	return s.Go(s.h.Inode, func(o *op.Op) error { return s.l.Set(o, s.h, wire.FileLock{Type: typ, Owner: 5, End: 9, Wait: wait}) })
}

func (s scene) take() {
	x := s.set(wire.LockWrite, false)
	s.Reply(s.Asked(wire.OpSetlk), wire.Reply{Lock: wire.FileLock{Ticket: 3}})
	x.Ends(nil)
}

func (s scene) held() []wire.FileLock { return slices.Collect(s.h.Inode.Locks.All()) }

var taken = wire.FileLock{Type: wire.LockWrite, Owner: 5, End: 9, Ticket: 3}

// The next holder of the rank must not be told of more than its predecessor may have left.
func TestRecordIsWeakenedAtOnceAndRestoredByARefusal(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.take()
		ct.Equal(w, "granted", s.held(), []wire.FileLock{taken})
		x := s.set(wire.LockRead, false)
		ct.Equal(w, "a write lock during the downgrade", s.h.Inode.Locks.HasWriteLock(), false)
		w.Refuse(w.Asked(wire.OpSetlk), syscall.ENOLCK)
		x.Ends(syscall.ENOLCK)
		ct.Equal(w, "refused", s.held(), []wire.FileLock{taken})
	})
}

func TestRankDecidesAfterASignal(t *testing.T) {
	for errno, want := range map[syscall.Errno]error{syscall.EINTR: syscall.EINTR, 0: nil} {
		run(t, func(w *ct.World, s scene) {
			w.Caller.Killed = func(uint32) bool { return false }
			x, r := s.set(wire.LockWrite, true).Kill().Waits(), w.Asked(wire.OpSetlk)
			ct.Equal(w, "cancelled", ct.One[*wire.LockCancel](w).Tid, r.Tid)
			w.Refuse(r, errno)
			x.Ends(want)
			ct.Equal(w, "held", len(s.held()) == 1, want == nil)
		})
	}
}

func TestLockGrantedToAKilledCallerIsGivenBack(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.set(wire.LockWrite, true).Kill().Ends(op.ErrInterrupted)
		w.Reply(w.Asked(wire.OpSetlk), wire.Reply{})
		ct.Equal(w, "request", w.Asked(wire.OpSetlk).Lock, wire.FileLock{Type: wire.LockUnlock, Owner: 5, End: 9})
	})
}

// With several ranks the unlock may be redirected.
func TestRequestsAndProbesWaitForTheUnlockOfAClose(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		w.Session(1)
		s.take()
		s.l.Drain = func(wire.Ino) { s.h.Inode.Run("", func(*op.Op) { s.l.UnlockOwner(s.h.Inode, 5, false) }) }
		w.Alone(func(*op.Op) { s.l.OnProbe(w.Root.At, &wire.LockProbe{Ino: 7, Seq: 4}) })
		s.set(wire.LockWrite, false)
		unlock := w.Asked(wire.OpSetlk)
		ct.None[*wire.LockProbeAck](w)
		w.Reply(unlock, wire.Reply{})
		ct.Equal(w, "probe", ct.One[*wire.LockProbeAck](w).Seq, 4)
		ct.Equal(w, "request", w.Asked(wire.OpSetlk).Lock.Type, wire.LockWrite)
	})
}

// The rank parks such an unlock, and a request that overtook it could be refused.
func TestUnlockThatCrossesADelegationIsNotOvertaken(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		x := s.set(wire.LockWrite, false)
		first := w.Asked(wire.OpSetlk)
		w.Alone(func(*op.Op) { s.l.UnlockOwner(s.h.Inode, 6, false) })
		unlock := w.Asked(wire.OpSetlk)
		w.Reply(first, wire.Reply{Lock: wire.FileLock{Ticket: 3}, LocksDelegated: true})
		x.Ends(nil)
		ct.Equal(w, "returned", ct.One[*wire.LocksReturn](w).Locks, []wire.FileLock{taken})
		s.set(wire.LockWrite, false).Waits()
		ct.None[*wire.Request](w)
		w.Reply(unlock, wire.Reply{})
		ct.Equal(w, "request", w.Asked(wire.OpSetlk).Lock.Type, wire.LockWrite)
	})
}

func TestImporterHearsOfLocksUntilTheFileHasMoved(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		importer := w.Session(1)
		s.take()
		for _, event := range []func(*op.Op){
			func(*op.Op) { s.l.OnLeave(w.Root.At, &wire.LocksLeave{Dir: 1, To: 1, Inos: []wire.Ino{7}}) },
			func(*op.Op) { s.l.DeclareMoves(importer) },
		} {
			w.Alone(event)
			m := ct.One[*wire.LocksComing](w)
			ct.Equal(w, "rank", w.RankOf(m), 1)
			ct.Equal(w, "message", *m, wire.LocksComing{Dir: 1, Last: true, Locks: []wire.ReconnectLock{{Ino: 7, Lock: taken}}})
		}
		s.h.Inode.At = importer
		w.Alone(func(*op.Op) { s.l.DeclareMoves(importer) })
		ct.None[*wire.LocksComing](w)
	})
}

// askShared asks for bytes 0 to 19, of which take has locked the first half.
func (s scene) askShared() (*ct.Operation, *wire.Request) {
	x := s.Go(s.h.Inode, func(o *op.Op) error {
		return s.l.Set(o, s.h, wire.FileLock{Type: wire.LockRead, Owner: 5, End: 19})
	})
	return x, s.Asked(wire.OpSetlk)
}

// The rank would put the returned lock into its table, and then refuse the request.
func TestDelegationIsReturnedWithoutADowngradeThatMayBeRefused(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.take()
		x, r := s.askShared()
		s.h.Inode.Run("", func(o *op.Op) { s.l.OnRecall(o, w.Root.At, &wire.LocksRecall{Ino: 7, Ticket: 3}) })
		ct.Equal(w, "returned", ct.One[*wire.LocksReturn](w).Locks, []wire.FileLock{taken})
		w.Refuse(r, syscall.EAGAIN)
		x.Ends(syscall.EAGAIN)
		ct.Equal(w, "refused", s.held(), []wire.FileLock{taken})
	})
}

func TestDowngradeFollowsTheGrantOfTheOtherBytes(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.take()
		x, r := s.askShared()
		ct.Equal(w, "first step", r.Lock, wire.FileLock{Type: wire.LockRead, Owner: 5, End: 19, KeepExclusive: true})
		w.Reply(r, wire.Reply{Lock: wire.FileLock{Ticket: 4}})
		r = w.Asked(wire.OpSetlk)
		ct.Equal(w, "second step", r.Lock, wire.FileLock{Type: wire.LockRead, Owner: 5, End: 19})
		ct.Equal(w, "a write lock during the downgrade", s.h.Inode.Locks.HasWriteLock(), false)
		x.Waits()
		w.Reply(r, wire.Reply{Lock: wire.FileLock{Ticket: 5}})
		x.Ends(nil)
		ct.Equal(w, "granted", s.held(), []wire.FileLock{{Type: wire.LockRead, Owner: 5, End: 19, Ticket: 5}})
	})
}

func TestRefusalRestoresALockWhateverOtherOwnersDid(t *testing.T) {
	run(t, func(w *ct.World, s scene) {
		s.take()
		w.Alone(func(*op.Op) { s.l.UnlockOwner(s.h.Inode, 6, false) })
		other := w.Asked(wire.OpSetlk)
		x := s.set(wire.LockRead, false)
		r := w.Asked(wire.OpSetlk)
		w.Reply(other, wire.Reply{})
		w.Refuse(r, syscall.ENOLCK)
		x.Ends(syscall.ENOLCK)
		ct.Equal(w, "refused", s.held(), []wire.FileLock{taken})
	})
}
