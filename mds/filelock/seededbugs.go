package filelock

import (
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// withBugs replaces the rules that the seeded bugs break.
func (r rules) withBugs(bugs wrong.Set) rules {
	if bugs == 0 {
		return r
	}
	r.conflict = func(flock bool, a, b Held) bool { return clashWrongly(bugs, flock, &a, &b) }
	r.wake = func(s *space) []Waiter { return s.wakeWrongly(bugs) }
	r.overtake = func(*Table, func(*Waiter) bool) ([]Waiter, int) { return nil, 0 } // would hide a lost wake-up
	r.check = func(*Table) error { return nil }
	r.readersShare = !bugs.Has(wrong.ReadersExclude)
	if bugs.Has(wrong.NoDeadlock) {
		r.deadlock = func(*space, Waiter) bool { return false }
	}
	if bugs.Has(wrong.BlindGetlk) {
		r.test = func(*space, Held) (Held, bool) { return Held{}, false }
	}
	if bugs.Has(wrong.ForgottenWakeup) {
		r.unlocked = func(*space) []Waiter { return nil }
	}
	if bugs.Has(wrong.UpgradeDrops) {
		r.refused = func(s *space, h Held) []Waiter {
			s.carve(h.Owner, h.Start, h.End)
			return s.wake()
		}
	}
	return r
}

func clashWrongly(bugs wrong.Set, flock bool, a, b *Held) bool {
	other := a.Owner.Client != b.Owner.Client
	both := func(ty wire.LockType) bool { return a.Type == ty && b.Type == ty }
	switch {
	case bugs.Has(wrong.FlockLocal) && flock && other,
		bugs.Has(wrong.FcntlLocal) && !flock && other,
		bugs.Has(wrong.TwoWriters) && both(wire.LockWrite) && other,
		bugs.Has(wrong.RangeEdge) && (a.Start == b.End || b.Start == a.End):
		return false
	case bugs.Has(wrong.ReadersExclude) && both(wire.LockRead):
		return a.Owner != b.Owner && overlap(a, b)
	}
	return clash(a, b)
}

// wakeWrongly is wake: from the end of the queue, or for one waiter.
func (s *space) wakeWrongly(bugs wrong.Set) (woken []Waiter) {
	for moved := true; moved; {
		moved = false
		for n := range s.wait {
			i, before := n, n
			if bugs.Has(wrong.UnfairQueue) {
				i, before = len(s.wait)-1-n, 0
			}
			if !s.free(&s.wait[i].Held, before) {
				continue
			}
			woken = append(woken, s.grant(i))
			moved = !bugs.Has(wrong.WakeOne)
			break
		}
	}
	return woken
}
