package sessions

import "github.com/capstan-fs/capstan/wire"

// lockTerm is the time in which a client may grant delegated file locks. A host that is cut off hears of
// no fence, so its eviction frees nothing before the term is over, whatever has caused it (K4).
type lockTerm struct {
	until  int64
	fenced bool       // the eviction waits only for the term
	fence  wire.Epoch // of the map that has blocklisted the client
}

// BeginLockTerm notes that s may have got a delegation now, or may yet get one from the rank's previous holder.
func (t *Table) BeginLockTerm(s *Session) {
	s.lockTerm.until = max(t.Env.Now, t.FormerLeaseEnd) + withDrift(wire.LockTermNs)
}

// EndLockTerm notes that the client has dropped its delegations, to reconnect or to open a new session.
func (t *Table) EndLockTerm(s *Session) {
	s.lockTerm.until = 0
	if s.lockTerm.fenced {
		t.CheckAt(t.Env.Now)
	}
}

// releaseAfterTerm completes the eviction of s if it is fenced and its term is over.
func (t *Table) releaseAfterTerm(s *Session) {
	if term := &s.lockTerm; term.fenced && t.reached(term.until) {
		term.fenced = false
		t.release(s, term.fence)
	}
}
