package session

// A Term is a span of time in which the caps of a session are usable without a gap. After a gap the
// rank may have taken them by timeout (K2) or by eviction, and the client hears of that only later.
type Term struct {
	session *Session
	gaps    uint64
}

// Term returns the present term.
func (s *Session) Term() Term { return Term{s, s.gaps} }

// Lasts reports whether the session's caps have been usable ever since Term was called.
func (t Term) Lasts() bool { return t.session.Usable() && t.session.gaps == t.gaps }
