package sessions

import (
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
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
		t.endLockTerm(old)
		return false
	}
	a := t.Absences.Of(m.previous())
	return a == nil || t.Env.Blocklisted(a.Instance) || t.Env.OSDMap != nil && t.Env.OSDMap.Epoch >= t.Store.Barrier()
}

// voidPrevious ends the caps of the client's last session (K2), and reports whether that is done.
func (t *Table) voidPrevious(m OpenRequest) bool {
	old := t.Find(m.previous())
	if old == nil || old.State() != Dead {
		return true
	}
	t.on(old, sessiontable.OnReturn)
	return !old.Busy()
}

// inherit gives the claims of the client's last session to s.
func (t *Table) inherit(s *Session, m OpenRequest) {
	if a := t.Absences.Of(m.previous()); a != nil {
		t.excuseOutage(t.Env.Now - t.Absences.SilentSec(a)*1e9)
	}
	if m.previous() != 0 {
		s.previous = m.Previous
		t.Absences.inherit(s)
	}
}
