package sessions

import "github.com/capstan-fs/capstan/internal/base/sessiontable"

// A dead host costs the others one wait, counted from its silence (K6). Once its session is missing, it is
// evicted as soon as something that only a fence can free is in somebody's way.

// Missing reports whether the client has been silent for so long that it is taken for dead.
func (s *Session) Missing() bool {
	return s != nil && sessiontable.Ranks.Moves(s.life, sessiontable.OnWanted)
}

// Reachable reports whether the client can be expected to answer. s may be nil.
func (s *Session) Reachable() bool { return s.Alive() && s.State() == Open && !s.disconnected }

// Missing lists those sessions. The caller must not change the list.
func (t *Table) Missing() []*Session { return t.missing }

// Want notes that somebody needs a write cap or a file lock of s. The next message of s ends the note.
func (t *Table) Want(s *Session) {
	s.wanted = true
	t.Review(s)
}

// Review has the next tick ask whether the file locks of s delay anybody, if s is missing.
func (t *Table) Review(s *Session) {
	if s.Missing() {
		t.checkAt(t.Env.Now)
	}
}

// Heard precedes each message of a session.
func (t *Table) Heard(s *Session) {
	t.excuseOutage(s.heardAt)
	s.heardAt = t.Env.Now
	s.wanted = false
	s.disconnected = false
}

// An outage is the latest absence for which sessions were excused.
type outage struct{ leftAt, excusedAt int64 }

// excuseOutage follows a message of a client that was last heard at leftAt. If that was away, the sessions
// that fell silent with it get R to return too. Otherwise the first host to return after the failure of a
// switch would evict the others.
func (t *Table) excuseOutage(leftAt int64) {
	if !t.Times.WasAway(t.Env.Now - leftAt) {
		return
	}
	// A whole site returns within moments, and one pass over the sessions serves many of its clients.
	const spacingNs = 10_000 // for each session
	if last := t.outage; leftAt >= last.leftAt && t.Env.Now-last.excusedAt < int64(len(t.order))*spacingNs {
		return
	}
	t.outage = outage{leftAt: leftAt, excusedAt: t.Env.Now}
	t.Env.Work(len(t.order) / 8)
	for _, s := range t.order {
		if t.Times.SharesOutage(s.LastRenew, leftAt) {
			s.excusedAt = t.Env.Now
			t.Review(s)
		}
	}
}
