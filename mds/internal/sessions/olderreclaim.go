package sessions

import "github.com/capstan-fs/capstan/wire"

// olderReclaim follows the reclaim of a mount before version 0.6.0. Such a mount repeats all its requests
// and then restores its data, whatever it has lost before. So the rank stops it.
type olderReclaim struct {
	lostLock bool // a lock was refused
	refused  bool // a change was
	begun    bool // a change was accepted, which may rely on the data that follows
}

// MayRestore reports whether a reclaimed request or open may follow what the client of s has lost.
// s must have inherited an absence.
func (x *Absences) MayRestore(s *Session, m *wire.Request) bool {
	switch {
	case m.Relocked == wire.RelockedByProgram:
		return true
	case s.older.refused && m.Op.Mutates():
		return false
	case s.older.begun:
		return true
	case m.Relocked == wire.RelockedUnknown: // version 0.4.0, whose locks may be at any rank
		return !s.older.lostLock && !x.t.Env.HadOthers() && !x.ledger.LockedSince(x.InheritedBy(s))
	}
	return m.Relocked == wire.RelockedAll
}

// NoteReclaim records the outcome of a reclaimed request.
func (s *Session) NoteReclaim(op wire.Op, accepted bool) {
	switch {
	case op == wire.OpSetlk:
		s.older.lostLock = s.older.lostLock || !accepted
	case accepted:
		s.older.begun = true
	default:
		s.older.refused = true
	}
}
