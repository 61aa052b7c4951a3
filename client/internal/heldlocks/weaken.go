package heldlocks

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A rank may give away what a request has released before the client gets the reply. If the rank dies
// then, two clients must not declare that lock. So the Set records a release when the request is sent.
//
// That is wrong for a request that meets a conflict: the owner would declare less than it holds. Such a
// request must release nothing. See NeedsTwoSteps.

// Weakening is what one unanswered request has taken from its owner's locks.
type Weakening struct{ lost []wire.FileLock }

// concerns reports whether l changes a part of the lost locks.
func (w *Weakening) concerns(l wire.FileLock) bool {
	first, last := w.lost[0], w.lost[len(w.lost)-1]
	return l.Owner == first.Owner && l.Flock == first.Flock && l.Start <= last.End && first.Start <= l.End
}

// Covers reports whether the owner of l holds every byte of its range, shared or exclusively.
func (s *Set) Covers(l wire.FileLock) bool {
	next := l.Start
	for h := range s.touching(l) {
		if h.Start > next {
			break
		}
		if h.End >= l.End {
			return true
		}
		next = h.End + 1
	}
	return false
}

// NeedsTwoSteps reports whether l makes exclusive bytes shared, and also asks for bytes that its owner
// does not hold. The first step then takes those bytes with KeepExclusive, and the second is l itself.
func (s *Set) NeedsTwoSteps(l wire.FileLock) bool {
	if l.Type != wire.LockRead || l.Flock || s.Covers(l) {
		return false
	}
	for h := range s.touching(l) {
		if h.Type == wire.LockWrite && h.End >= l.Start && h.Start <= l.End {
			return true
		}
	}
	return false
}

// Weaken removes what the owner loses by the request l: an unlock counts at once, as does the change of a
// write lock to a read lock. A flock that changes its type is dropped, because its conversion is not
// atomic. The result is for Settle, and nil if a refusal would restore nothing.
func (s *Set) Weaken(m Mirror, l wire.FileLock) *Weakening {
	if l.Type == wire.LockWrite && !l.Flock || l.KeepExclusive {
		return nil
	}
	var lost []wire.FileLock
	for h := range s.touching(l) {
		if part := h.FileLock; h.End >= l.Start && h.Start <= l.End && h.Type != l.Type {
			part.Start, part.End = max(h.Start, l.Start), min(h.End, l.End)
			lost = append(lost, part)
		}
	}
	for _, part := range lost {
		part.Type = l.Type
		if l.Flock {
			part.Type = wire.LockUnlock
		}
		s.Grant(m, part)
	}
	if len(lost) == 0 || l.Flock {
		return nil
	}
	w := &Weakening{lost}
	s.weakenings = append(s.weakenings, w)
	return w
}

// Settle ends a Weakening at its request's reply. A refusal, as with ENOLCK, restores the locks unless
// their owner has changed them since. w may be nil.
func (s *Set) Settle(m Mirror, w *Weakening, refused bool) {
	i := slices.Index(s.weakenings, w)
	if i < 0 {
		return
	}
	s.weakenings = slices.Delete(s.weakenings, i, i+1)
	if refused {
		for _, had := range w.lost {
			s.Grant(m, had)
		}
	}
}
