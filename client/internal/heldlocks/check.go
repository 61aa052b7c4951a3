package heldlocks

import (
	"github.com/capstan-fs/capstan/internal/base/invariant"
	"github.com/capstan-fs/capstan/wire"
)

// Check states the invariants of the set.
func (s *Set) Check(r *invariant.Report) {
	if s.tree == nil {
		r.Hold(s.writes == 0, "write locks are counted")
		return
	}
	r.Hold(s.tree.Len() > 0, "an empty set of locks has no tree")
	if s.tree.Len() > invariant.MaxWalk {
		return
	}
	writes := 0
	var last *held
	s.tree.Ascend(func(h *held) bool {
		r.Hold(h.Type != wire.LockUnlock && h.Start <= h.End, "a held lock has a type and a range")
		if last != nil && last.Owner == h.Owner && last.Flock == h.Flock {
			r.Hold(last.End < h.Start, "the locks of one owner do not overlap")
		}
		if h.Type == wire.LockWrite {
			writes++
		}
		last = h
		return true
	})
	r.Hold(writes == s.writes, "write locks are counted")
}
