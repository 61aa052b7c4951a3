package sessions

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
)

// An evicted client returns with a new session, which names the last one. That one ends here, and
// Absences lets the new one finish its work (K3).

// InoRange is the unused part of the inode numbers that were delegated to a session.
type InoRange = record.InoRange

// previous returns the id of the client's last session, if that had the same key; else 0.
func (m OpenRequest) previous() uint64 {
	if m.Identity.Bind(m.Previous) != m.Previous {
		return 0
	}
	return m.Previous.Nonce
}

// fencePrevious reports whether the client's last session is fenced, and starts that if not. Another
// rank may have evicted it. The map must show the fence, because it tells who asked for it.
func (t *Table) fencePrevious(m OpenRequest) bool {
	if old := t.Get(m.previous()); old != nil && !old.Closed() {
		t.Evict(old, "its client has opened a new session")
		t.EndLockTerm(old)
		return false
	}
	a := t.Absences.Of(m.previous())
	return a == nil || t.Env.Blocklisted(a.Instance) || t.Env.OSDMap != nil && t.Env.OSDMap.Epoch >= t.Store.Barrier()
}

// voidPrevious ends the caps of the client's last session, and reports whether that is done.
func (t *Table) voidPrevious(m OpenRequest) bool {
	old := t.Find(m.previous())
	if old == nil || old.state != Dead {
		return true
	}
	if !old.voided {
		old.voided = true
		t.Caps.Void(old)
	}
	return !old.Busy()
}

// inherit ends the wait for the caches of the last session (K2), and gives its claims to s.
func (t *Table) inherit(s *Session, m OpenRequest) {
	if old := t.Find(m.previous()); old != nil && old.state == Dead {
		t.quietFor = slices.DeleteFunc(t.quietFor, func(q *Session) bool { return q == old })
		if t.Quiet() && len(t.quietFor) == 0 {
			t.quietUntil = t.Env.Now
			t.CheckAt(t.quietUntil)
		}
		if old.Caps.Len() == 0 {
			old.LastRenew, old.unknownCaps = t.Env.Now-t.Times.Silence(), false
			t.closeFenced()
		}
	}
	if m.previous() != 0 {
		s.previous = m.Previous
		t.Absences.inherit(s)
	}
}
