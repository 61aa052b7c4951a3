// Package borrow sends lookups and listings to a read replica while their own rank is busy. That rank
// lends the client read caps on all that it has published. The client names those that it has taken
// only when it returns the loan. docs/internals/ranks.md has the rules RR1 to RR4.
package borrow

import (
	"slices"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// term is how long a loan is kept. Meanwhile each change of a published inode waits for this client.
	term = int64(10 * time.Second)
	// maxRefused is the number of unpublished directories after which a loan is no longer used.
	maxRefused = 64
)

// Loans are those of one client.
type Loans struct {
	Caps *capability.Manager

	loans        []*loan // only an exclusive operation changes the list
	shunnedUntil [wire.MaxRanks]atomic.Int64
}

// A loan is one rank's offer.
type loan struct {
	wire.LoanOffer // only an exclusive operation raises Seq
	auth, replica  *session.Session
	until          int64
	// confirmed: the rank has answered a later request, so all messages about older caps have arrived (RR4).
	confirmed atomic.Bool

	mu       lock.Leaf
	borrowed []wire.Ino
	refused  []wire.Ino // directories
}

func (l *loan) lasts() bool { return l.auth.Lent(l.CapID) && l.auth.IsOpen() }

func (l *loan) spent() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.borrowed) >= int(l.MaxCaps)
}

func (l *loan) covers(dir wire.Ino) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.refused) < maxRefused && !slices.Contains(l.refused, dir)
}

func (l *loan) note(list *[]wire.Ino, ino wire.Ino) {
	l.mu.Lock()
	defer l.mu.Unlock()
	*list = append(*list, ino)
}

// from returns the loan of a rank, or nil.
func (b *Loans) from(auth *session.Session) *loan {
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
	s.BeginLoan(m.CapID)
	b.loans = append(b.loans, &loan{LoanOffer: *m, auth: s, replica: b.Caps.Sessions.With(m.Replica), until: b.Caps.Env.Now() + term})
}

// OnNotice precedes the revoke of a withdrawn inode, or recalls a loan.
func (b *Loans) OnNotice(s *session.Session, m *wire.LoanNotice) {
	l := b.from(s)
	if l == nil {
		return
	}
	l.Seq = m.Seq
	if m.Recall {
		b.giveBack(l)
	}
}

// Tick returns the loans that are spent or old.
func (b *Loans) Tick(o *op.Op, now int64) {
	over := func(l *loan) bool { return now >= l.until || l.spent() || !l.lasts() }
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
func (b *Loans) giveBack(l *loan) {
	b.loans = slices.DeleteFunc(b.loans, func(other *loan) bool { return other == l })
	if !l.lasts() || b.Caps.Sessions.Closing {
		return
	}
	slices.Sort(l.borrowed)
	var held []wire.Ino
	for _, ino := range slices.Compact(l.borrowed) {
		// If a reply has replaced the cap by a smaller one, the borrowed bits last until their revoke ends.
		if in := b.Caps.Inodes.Get(ino); in != nil && in.At == l.auth && (in.Borrowed() || in.Cap.Revoking()) {
			held = append(held, ino)
		}
	}
	for ; len(held) > wire.MaxReturned; held = held[wire.MaxReturned:] {
		l.auth.Send(&wire.LoanReturn{Inos: held[:wire.MaxReturned]})
	}
	l.auth.Send(&wire.LoanReturn{Inos: held, Last: true})
	l.auth.EndLoan()
}
