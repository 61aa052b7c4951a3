package filelock

import (
	"cmp"
	"math"

	"github.com/capstan-fs/capstan/wire"
)

func overlap(a, b *Held) bool { return a.Start <= b.End && b.Start <= a.End }

// clash reports whether a and b, of different owners, exclude each other.
func clash(a, b *Held) bool {
	return a.Owner != b.Owner && overlap(a, b) && (a.Type == wire.LockWrite || b.Type == wire.LockWrite)
}

func compareOwners(a, b Owner) int {
	if a.Client != b.Client {
		return cmp.Compare(a.Client, b.Client)
	}
	return cmp.Compare(a.Token, b.Token)
}

// covered reports whether h only changes ranges its owner holds already: such a request is
// not made to queue behind waiters, who wait for just this owner.
func (s *space) covered(h *Held) bool {
	at := h.Start
	for o := range s.held.from(h.Owner, at) {
		if o.Owner != h.Owner || o.Start > at {
			break
		}
		if o.End >= h.End {
			return true
		}
		at = o.End + 1
	}
	return false
}

// joins reports whether h only makes one range of several that its owner holds. That adds no range.
func (s *space) joins(h *Held) bool {
	return s.covered(h) && s.held.first(h.Owner, h.Start, h.Start).End < h.End
}

// putAround grants h except where its owner has an exclusive lock.
func (s *space) putAround(h Held) {
	var exclusive []Held
	for o := range s.held.from(h.Owner, h.Start) {
		if o.Owner != h.Owner || o.Start > h.End {
			break
		}
		if o.Type == wire.LockWrite {
			exclusive = append(exclusive, *o)
		}
	}
	h.keepExclusive = false
	s.put(h)
	for _, o := range exclusive {
		s.put(o)
	}
}

// put grants h: whatever its owner held there is replaced, neighbours of the same type melt.
func (s *space) put(h Held) {
	if h.keepExclusive {
		s.putAround(h)
		return
	}
	s.carve(h.Owner, h.Start, h.End)
	for _, at := range [...]uint64{h.Start - 1, h.End + 1} {
		o := s.held.first(h.Owner, at, at)
		if o != nil && o.Type == h.Type && (o.End < h.Start) == (at == h.Start-1) { // at may have wrapped around
			h.Start, h.End, h.Ticket = min(h.Start, o.Start), max(h.End, o.End), max(h.Ticket, o.Ticket)
			s.remove(o)
		}
	}
	s.insert(h)
}

func (s *space) insert(h Held) {
	if !s.holds(h.Owner) {
		s.again += s.waitersOf(h.Owner)
	}
	s.held.add(&h)
	s.noted(&h, 1)
}

func (s *space) remove(h *Held) {
	s.noted(h, -1)
	s.held.delete(h)
	if !s.holds(h.Owner) {
		s.again -= s.waitersOf(h.Owner)
	}
}

// holds reports whether o has a grant.
func (s *space) holds(o Owner) bool { return s.held.first(o, 0, math.MaxUint64) != nil }

// waitersOf is how many requests of o are queued.
func (s *space) waitersOf(o Owner) (n int) {
	for _, at := range s.g.waits[o] {
		if at.s == s {
			n++
		}
	}
	return n
}

func (s *space) noted(h *Held, n int) {
	s.g.counted(h.Owner, n)
	s.g.countHeld(processOf(h), s, n)
}

// carve takes [start, end] from what the owner holds, splitting what it cuts through.
func (s *space) carve(o Owner, start, end uint64) bool {
	cut := false
	for h := s.held.first(o, start, end); h != nil; h = s.held.first(o, start, end) {
		cut = true
		s.g.looked++
		s.remove(h)
		left, right := *h, *h
		if left.End = start - 1; h.Start < start {
			s.insert(left)
		}
		if right.Start = end + 1; h.End > end {
			s.insert(right)
		}
	}
	return cut
}

// splits reports whether taking [start, end] from the owner leaves it more ranges than before.
func (s *space) splits(o Owner, start, end uint64) bool {
	h := s.held.first(o, start, end)
	return h != nil && h.Start < start && h.End > end
}
