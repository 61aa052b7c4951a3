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

// Undeclared reports whether s has yet to declare what it holds.
func (s *Session) Undeclared() bool { return s.State() == Reconnecting && !s.Declared() }

// Awaited counts the sessions that the end of a reconnect waits for.
type Awaited struct {
	Undeclared int
	Caching    int // of the undeclared ones: those that are not marked as silent
	Evicting   int
}

// Awaited returns the present counts.
func (t *Table) Awaited() Awaited { return t.awaited }

func (a *Awaited) count(s *Session, n int) {
	switch {
	case s.State() == Evicting:
		a.Evicting += n
	case s.Undeclared():
		a.Undeclared += n
		if s.MayCache() {
			a.Caching += n
		}
	}
}

// setLife changes the state of s and the counts together. A dead session is in no count.
func (t *Table) setLife(s *Session, life sessiontable.Rank) {
	t.awaited.count(s, -1)
	s.life = life
	t.awaited.count(s, 1)
}

// Undeclare follows the loss of the transport over which s has declared.
func (t *Table) Undeclare(s *Session) { t.on(s, sessiontable.OnDisconnect) }

// Reconnected opens a session that was reconnecting. Its client has not been able to renew while the
// rank waited for other clients, so at most R of that wait counts as silence.
func (t *Table) Reconnected(s *Session) {
	s.LastRenew = max(s.LastRenew, t.Env.Now-t.Times.Revoke)
	t.on(s, sessiontable.OnRejoin)
}

// Distrust evicts a session whose caps the rank does not know after all.
func (t *Table) Distrust(s *Session, why string) {
	t.on(s, sessiontable.OnConflict)
	t.Evict(s, why)
}
