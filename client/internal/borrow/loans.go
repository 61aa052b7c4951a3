// Package borrow sends lookups and listings to a read replica while their own rank is busy. That rank
// lends the client read caps on what it has published. The client names those that it has taken
// only when it returns the loan. internal/base/loan has the rules.
package borrow

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/internal/base/loan"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// term is how long a loan is kept. Meanwhile each change of a published inode in its zones waits for this client.
	term = int64(10 * time.Second)
	// maxRefused is the number of unpublished directories after which a loan is no longer used.
	maxRefused = 64
)

// Loans are those of one client.
type Loans struct {
	Caps *capability.Manager

	loans        []*offer // only an exclusive operation changes the list
	shunnedUntil [wire.MaxRanks]atomic.Int64
}

// An offer is one rank's loan.
type offer struct {
	*loan.Loan
	capID         uint64
	auth, replica *session.Session
	until         int64

	mu      lock.Leaf
	refused []wire.Ino // directories
}

func (l *offer) lasts() bool { return l.auth.Lent(l.capID) && l.auth.IsOpen() }

// holding describes in, which may be nil.
func (l *offer) holding(in *inode.Inode) loan.Holding {
	if in == nil {
		return loan.Holding{}
	}
	here := in.At == l.auth
	return loan.Holding{Cap: in.Cap.ID() != 0, Borrowed: here && in.Borrowed(), Revoking: here && in.Cap.Revoking(),
		InUse: in.Referenced()}
}

func (l *offer) covers(dir wire.Ino) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.refused) < maxRefused && !slices.Contains(l.refused, dir)
}

func (l *offer) noteRefused(dir wire.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.refused = append(l.refused, dir)
}

// from returns the loan of a rank, or nil.
func (b *Loans) from(auth *session.Session) *offer {
	for _, l := range b.loans {
		if l.auth == auth && l.lasts() {
			return l
		}
	}
	return nil
}

// OnOffer takes a loan. It runs exclusively, as does OnNotice.
func (b *Loans) OnOffer(s *session.Session, m *wire.LoanOffer) {
	if b.Caps.Sessions.Closing || m.Replica < 0 || m.Replica >= wire.MaxRanks {
		s.Send(&wire.LoanReturn{Last: true})
		return
	}
	l := &offer{Loan: loan.New(m), capID: m.CapID, auth: s, replica: b.Caps.Sessions.With(m.Replica), until: b.Caps.Env.Now() + term}
	s.BeginLoan(l.Loan)
	b.loans = append(b.loans, l)
}

// OnNotice precedes the revoke of a withdrawn inode, adds a zone, or recalls a loan.
func (b *Loans) OnNotice(s *session.Session, m *wire.LoanNotice) {
	l := b.from(s)
	if l == nil {
		return
	}
	l.Notice(m)
	if m.Recall {
		b.giveBack(l)
	}
}

// Tick returns the loans that are spent or old.
func (b *Loans) Tick(o *op.Op, now int64) {
	over := func(l *offer) bool { return now >= l.until || l.Spent() || !l.lasts() }
	if !slices.ContainsFunc(b.loans, over) {
		return
	}
	defer o.SetExclusive(o.SetExclusive(true))
	for _, l := range slices.Clone(b.loans) {
		if over(l) {
			b.giveBack(l)
		}
	}
}

// giveBack ends a loan. If its link has ended, the reconnect declares the borrowed caps like all others.
func (b *Loans) giveBack(l *offer) {
	b.loans = slices.DeleteFunc(b.loans, func(other *offer) bool { return other == l })
	if !l.lasts() || b.Caps.Sessions.Closing {
		return
	}
	for _, m := range l.Return(func(ino wire.Ino) loan.Holding { return l.holding(b.Caps.Inodes.Get(ino)) }) {
		l.auth.Send(m)
	}
	l.auth.EndLoan()
}
