package sessions

import "github.com/capstan-fs/capstan/internal/base/sessiontable"

// ExpectReconnects starts the clocks of the sessions in the journal. The rank's previous holder may
// have renewed them until now, and delegated file locks, unless it has marked them as silent.
func (t *Table) ExpectReconnects() {
	for _, s := range t.order {
		s.LastRequest = t.Env.Now
		s.heardAt = t.Env.Now
		if s.MayCache() {
			s.LastRenew = t.Env.Now
			t.BeginLockTerm(s)
		}
	}
}

// Declaring takes a part of the declaration of s. Its client has dropped its lock delegations.
func (t *Table) Declaring(s *Session, last bool) {
	s.LastRenew = t.Env.Now
	t.endLockTerm(s)
	if last {
		t.on(s, sessiontable.OnDeclaration)
	}
}

// Declared reports whether s has declared all that it holds, and waits to rejoin.
func (s *Session) Declared() bool { return s.life.State == sessiontable.Declared }

// Undeclare follows the loss of the transport over which s has declared.
func (t *Table) Undeclare(s *Session) { t.on(s, sessiontable.OnDisconnect) }

// Reconnected opens a session that was reconnecting.
func (t *Table) Reconnected(s *Session) { t.on(s, sessiontable.OnRejoin) }

// Distrust evicts a session whose caps the rank does not know after all.
func (t *Table) Distrust(s *Session, why string) {
	t.on(s, sessiontable.OnConflict)
	t.Evict(s, why)
}
