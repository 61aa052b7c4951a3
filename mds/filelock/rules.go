package filelock

import (
	"iter"

	"github.com/capstan-fs/capstan/wire"
)

// rules are the decisions of a table that seeded bugs replace.
type rules struct {
	conflict       func(flock bool, a, b Held) bool // of two ranges that overlap
	deadlock       func(*space, Waiter) bool
	test           func(*space, Held) (Held, bool)
	wake, unlocked func(*space) []Waiter
	refused        func(*space, Held) []Waiter // a refusal changes nothing
	overtake       func(*Table, func(*Waiter) bool) ([]Waiter, int)
	check          func(*Table) error
	readersShare   bool // so a reader need not be compared with other readers
}

func standardRules() rules {
	return rules{
		conflict:     func(_ bool, a, b Held) bool { return clash(&a, &b) },
		deadlock:     func(s *space, w Waiter) bool { return s.g.deadlock(s, &w) },
		test:         (*space).test,
		wake:         (*space).wakeInOrder,
		unlocked:     (*space).wake,
		refused:      func(*space, Held) []Waiter { return nil },
		overtake:     (*Table).overtake,
		check:        (*Table).check,
		readersShare: true,
	}
}

// candidates yields by start the grants that the rules may find to conflict with h.
func (s *space) candidates(h *Held) iter.Seq[*Held] {
	return s.held.overlapping(h.Start, h.End, h.Type != wire.LockWrite && s.g.rules.readersShare)
}

func (s *space) clash(a, b *Held) bool {
	s.g.looked++
	return overlap(a, b) && s.g.rules.conflict(s.flock, *a, *b)
}
