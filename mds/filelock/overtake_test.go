package filelock

import (
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

func (s *story) overtake(t *Table, expired bool, want string) {
	s.Helper()
	woken, _ := t.Overtake(func(*Waiter) bool { return expired })
	s.is(t, names(woken), want)
}

func TestAHolderTakesAFreeRangeThatItsWaiterWants(t *testing.T) {
	s, f := newStory(t)
	s.lock(f, 1, lk(1, wr, 0, 0, true), "granted")
	s.lock(f, 2, lk(1, wr, 0, 1, true), "queued")
	s.lock(f, 1, lk(1, wr, 1, 1, true), "granted")
}

func TestYieldingEndsWhenALaterRequestClosesACycle(t *testing.T) {
	for _, flock := range []bool{false, true} {
		s, a := newStory(t)
		b := s.g.NewTable()
		lock := func(ty wire.LockType) wire.FileLock {
			l := wire.FileLock{Type: ty, Flock: flock, PID: 7, Wait: true}
			if flock {
				l.Owner = s.req // one for each open file
			}
			return l
		}
		s.lock(a, 1, lock(rd), "granted")
		s.lock(a, 2, lock(wr), "queued")
		s.lock(b, 3, lock(wr), "granted")
		s.lock(a, 3, lock(rd), "queued")
		s.overtake(a, false, "")
		s.lock(b, 1, lock(wr), "queued")
		s.overtake(a, false, " +r4")
	}
}

func TestAnExpiredWaiterOvertakesOnlyWaiters(t *testing.T) {
	s, f := newStory(t)
	s.lock(f, 1, fl(1, rd, true), "granted")
	s.lock(f, 2, fl(1, wr, true), "queued")
	s.lock(f, 3, fl(1, wr, true), "queued")
	s.lock(f, 4, fl(1, rd, true), "queued")
	s.overtake(f, true, " +r4")
}
