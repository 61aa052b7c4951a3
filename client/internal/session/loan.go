package session

import (
	"github.com/capstan-fs/capstan/internal/base/loan"
	"github.com/capstan-fs/capstan/wire"
)

// linkLoan is the loan under which package borrow takes caps from read replicas. It ends with its link.
// Only an exclusive operation replaces it.
type linkLoan struct {
	rules *loan.Loan // nil: there is none
	link  uint64
}

// BeginLoan follows the rank's offer. It is called exclusively, as is EndLoan.
func (s *Session) BeginLoan(l *loan.Loan) { s.loan = linkLoan{l, s.LinkGen} }

// EndLoan makes the borrowed caps ordinary ones.
func (s *Session) EndLoan() { s.loan = linkLoan{} }

// Lent reports whether a cap id is that of the present loan. The rank has no record of such a cap.
func (s *Session) Lent(capID uint64) bool {
	return s.loan.rules != nil && s.loan.link == s.LinkGen && s.loan.rules.Lent(capID)
}

// CapEnded notes that a recorded cap has ended, although messages about it may still be on their way.
func (s *Session) CapEnded(ino wire.Ino) {
	if s.loan.rules != nil {
		s.loan.rules.CapEnded(ino)
	}
}
