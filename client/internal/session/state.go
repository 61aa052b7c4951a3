package session

import "github.com/capstan-fs/capstan/internal/base/sessiontable"

func (s *Session) row() *sessiontable.ClientRow { return sessiontable.Clients.Row(s.state) }

// on applies an event, and reports whether the state has a move for it. It needs an exclusive operation.
func (s *Session) on(e sessiontable.ClientEvent) (moved bool) {
	s.state, moved = sessiontable.Clients.Next(s.state, e)
	return moved
}

// State names how far the session has come on its link.
func (s *Session) State() string { return s.row().Shown }

// IsOpen reports whether messages can be sent.
func (s *Session) IsOpen() bool { return s.row().Sends }

// Known reports whether the rank has the session, so that the next link reconnects.
func (s *Session) Known() bool { return s.row().Known }

// Reconnecting reports whether the session is being declared to a new holder of the rank.
func (s *Session) Reconnecting() bool { return s.state == sessiontable.ClientReconnecting }

// Unlink has the session give up its link. It needs an exclusive operation.
func (s *Session) Unlink() {
	s.on(sessiontable.OnUnlink)
	s.Changed.Wake()
}

func (s *Session) lease(termEnd int64) sessiontable.Lease {
	return sessiontable.Lease{Now: s.env.Now(), ValidUntil: s.Valid, TermEnd: termEnd, Reclaiming: s.set.Reclaim != nil}
}

// Usable reports whether caps may be used now.
func (s *Session) Usable() bool { return s.row().Caps.Allows(s.lease(0)) }

// MayGrant reports whether file locks may be granted now, under a delegation whose term ends then.
func (s *Session) MayGrant(termEnd int64) bool { return s.row().Grants.Allows(s.lease(termEnd)) }
