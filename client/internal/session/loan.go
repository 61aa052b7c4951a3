package session

import "github.com/capstan-fs/capstan/wire"

// maxEnded limits the caps whose end a loan remembers. Nothing is borrowed beyond it.
const maxEnded = 1 << 14

// loan is what a session knows of the caps that package borrow takes from read replicas. It ends with its link.
type loan struct {
	capID, link uint64            // only an exclusive operation changes these
	ended       map[wire.Ino]bool // guarded by Session.mu
}

// BeginLoan follows the rank's offer. It is called exclusively, as is EndLoan.
func (s *Session) BeginLoan(capID uint64) { s.loan = loan{capID, s.LinkGen, map[wire.Ino]bool{}} }

// EndLoan makes the borrowed caps ordinary ones.
func (s *Session) EndLoan() { s.loan = loan{} }

// Lent reports whether a cap id is that of the present loan. The rank has no record of such a cap.
func (s *Session) Lent(capID uint64) bool {
	return capID != 0 && capID == s.loan.capID && s.loan.link == s.LinkGen
}

// CapEnded notes that a recorded cap has ended, although messages about it may still be on their way.
func (s *Session) CapEnded(ino wire.Ino) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loan.noteEnded(ino)
}

func (l *loan) noteEnded(ino wire.Ino) {
	if l.ended != nil && len(l.ended) < maxEnded {
		l.ended[ino] = true
	}
}

// MayBorrow reports whether no such message could be taken for one about a borrowed cap (RR4).
func (s *Session) MayBorrow(ino wire.Ino) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return !s.loan.ended[ino] && len(s.loan.ended) < maxEnded
}
