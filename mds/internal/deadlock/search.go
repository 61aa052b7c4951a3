package deadlock

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Wait is a blocked lock request.
type Wait struct {
	wire.LockWait
	Request uint64 // the host's handle for it

	local    bool
	blockers int  // grants that it waits for whose owners wait too
	ends     bool // it will be granted or refused
}

// search is one walk along the waits of all ranks.
type search struct {
	query           uint64 // the latest
	until           int64
	awaited, silent []wire.Rank
	todo            []wire.LockOwner
	known           map[wire.LockOwner]bool // asked about, or in todo
	waits           []*Wait
	of              map[wire.LockOwner][]*Wait
	first           *search // the search that this one confirms, or nil
}

func newSearch(first *search) *search {
	return &search{known: map[wire.LockOwner]bool{}, of: map[wire.LockOwner][]*Wait{}, first: first}
}

func (s *search) seek(o wire.LockOwner) {
	if !s.known[o] {
		s.known[o] = true
		s.todo = append(s.todo, o)
	}
}

// add records a wait. A confirming search keeps only what the first one saw too.
func (s *search) add(w *Wait) {
	if s.first != nil {
		i := slices.IndexFunc(s.first.of[w.Owner], func(x *Wait) bool { return x.Ticket == w.Ticket })
		if i < 0 {
			return
		}
		was := s.first.of[w.Owner][i].Behind
		w.Behind = slices.DeleteFunc(w.Behind, func(g wire.LockGrant) bool { return !slices.Contains(was, g) })
	}
	s.waits = append(s.waits, w)
	s.of[w.Owner] = append(s.of[w.Owner], w)
	for _, g := range w.Behind {
		s.seek(g.Owner)
	}
}

// victims returns the latest wait of each cycle, whose refusal ends all cycles through it. Every
// rank that sees the same waits picks the same ones.
func (s *search) victims() (out []*Wait) {
	blocked := s.blocked()
	slices.SortFunc(blocked, compareWaits)
	for _, w := range blocked {
		if w.ends = s.inCycle(w); w.ends {
			out = append(out, w)
		}
	}
	return out
}

// blocked returns the waits that lead into a cycle. It removes the others starting from owners
// that do not wait, so a long chain costs only its length.
func (s *search) blocked() []*Wait {
	waits := map[wire.LockOwner]int{}
	for _, w := range s.waits {
		waits[w.Owner]++
	}
	behind := map[wire.LockOwner][]*Wait{}
	var todo []*Wait
	for _, w := range s.waits {
		for _, g := range w.Behind {
			if waits[g.Owner] > 0 {
				w.blockers++
				behind[g.Owner] = append(behind[g.Owner], w)
			}
		}
		if w.blockers == 0 {
			todo = append(todo, w)
		}
	}
	for len(todo) > 0 {
		w := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		w.ends = true
		if waits[w.Owner]--; waits[w.Owner] > 0 {
			continue
		}
		for _, x := range behind[w.Owner] {
			if x.blockers--; x.blockers == 0 {
				todo = append(todo, x)
			}
		}
	}
	return slices.DeleteFunc(slices.Clone(s.waits), func(w *Wait) bool { return w.ends })
}

// inCycle reports whether w waits for itself through earlier waits.
func (s *search) inCycle(w *Wait) bool {
	seen := map[wire.LockOwner]bool{}
	for todo := []*Wait{w}; len(todo) > 0; {
		at := todo[len(todo)-1]
		todo = todo[:len(todo)-1]
		for _, g := range at.Behind {
			if g.Owner == w.Owner {
				return true
			}
			if seen[g.Owner] {
				continue
			}
			seen[g.Owner] = true
			for _, next := range s.of[g.Owner] {
				if !next.ends && compareWaits(next, w) < 0 {
					todo = append(todo, next)
				}
			}
		}
	}
	return false
}

func compareWaits(a, b *Wait) int {
	return cmp.Or(cmp.Compare(a.Since.Sec, b.Since.Sec), cmp.Compare(a.Since.Nsec, b.Since.Nsec),
		cmp.Compare(a.Owner.Client, b.Owner.Client), cmp.Compare(a.Owner.Token, b.Owner.Token), cmp.Compare(a.Ticket, b.Ticket))
}
