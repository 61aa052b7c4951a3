package sessions

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// olderReclaim follows the reclaim of a mount before version 0.6.0. Such a mount repeats all its requests
// and then restores its data, whatever it has lost before. So the rank stops it.
type olderReclaim struct {
	lostLock  bool // a lock was refused
	refused   bool // a change was
	begun     bool // a change was accepted, which may rely on the data that follows
	unopposed bool // nobody had touched the files that it was writing when its first deletion came
}

// MayRestore reports whether a reclaimed request or open may follow what the client of s has lost.
// s must have inherited an absence. contested reports whether another client is changing a file.
func (x *Absences) MayRestore(s *Session, m *wire.Request, contested func(wire.Ino) bool) bool {
	switch {
	case m.Relocked == wire.RelockedByProgram:
		return true
	case s.older.refused && m.Op.Mutates():
		return false
	case destroys(m) && !x.keepsData(s, contested):
		return false
	case s.older.begun:
		return true
	case m.Relocked == wire.RelockedUnknown: // version 0.4.0, whose locks may be at any rank
		return !s.older.lostLock && !x.t.Env.HadOthers() && !x.ledger.LockedSince(x.InheritedBy(s))
	}
	return m.Relocked == wire.RelockedAll
}

// destroys reports whether a request may remove the original of a copy.
func destroys(m *wire.Request) bool {
	switch m.Op {
	case wire.OpRename:
		toFreeName := m.Expect != nil && m.Expect.NewName != nil && *m.Expect.NewName == 0
		return !toFreeName && m.RenameFlags&(wire.RenameNoReplace|wire.RenameExchange) == 0
	case wire.OpSetattr:
		return m.Set&wire.SetSize != 0
	}
	return m.Op == wire.OpUnlink
}

// keepsData reports whether this rank would accept all data that the client of s has yet to claim.
func (x *Absences) keepsData(s *Session, contested func(wire.Ino) bool) bool {
	s.older.unopposed = s.older.unopposed || !x.ledger.Overtaken(x.ledger.InheritedBy(s.ID()).Instance.Nonce, contested)
	return s.older.unopposed
}

// NoteWriter records that an evicted session was writing a file, which others may have changed already.
func (x *Absences) NoteWriter(in *cache.Inode, session uint64) {
	x.ledger.NoteWriter(in.Ino(), session)
	x.noteChange(in)
}

func (x *Absences) noteChange(in *cache.Inode) { x.ledger.NoteChange(in.Ino(), in.Rec.ChangedSince) }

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
