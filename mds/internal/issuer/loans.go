package issuer

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A loan lets a client take read caps on the published inodes of its zones, without a record at this
// rank (RR1).
type loan struct {
	session *sessions.Session
	capID   uint64
	zones   map[wire.Zone]bool // up to wire.MaxZones
}

// lentCaps returns those that a client may have borrowed on a published inode.
func lentCaps(in *cache.Inode) caps.Bits { return IdleCaps & Issuable(in) }

// Lend offers a loan to a session that has none.
func (p *Publication) Lend(s *sessions.Session, replica wire.Rank, maxCaps int) {
	p.caps.lastID++
	l := &loan{session: s, capID: p.caps.lastID, zones: map[wire.Zone]bool{}}
	p.loans = append(p.loans, l)
	p.loanOf[s] = l
	s.Borrows = true
	p.caps.Sessions.Send(s, 0, 0, &wire.LoanOffer{CapID: l.capID, Seq: p.Seq(), Replica: replica, MaxCaps: uint32(maxCaps), Zoned: true})
}

// Loans counts those that are not returned.
func (p *Publication) Loans() int { return len(p.loans) }

// RecallLoans asks all clients to return theirs.
func (p *Publication) RecallLoans() { p.notifyClients(true) }

func (p *Publication) notifyClients(recall bool) {
	p.caps.Env.Work(len(p.loans))
	for _, l := range p.loans {
		if l.session.Alive() {
			p.caps.Sessions.Send(l.session, 0, 0, &wire.LoanNotice{Seq: p.seq, Recall: recall})
		}
	}
}

// OnReturn records the caps that a client has borrowed. Those on withdrawn inodes have a record already.
func (p *Publication) OnReturn(s *sessions.Session, m *wire.LoanReturn) {
	c := p.caps
	l := p.loanOf[s]
	if l == nil || len(m.Inos) > wire.MaxReturned {
		c.Env.Warnf("session %v: invalid return of a loan, with %d caps", s.Instance, len(m.Inos))
		return
	}
	c.Env.Work(len(m.Inos))
	var atimes []wire.AtimeUpdate
	for _, ino := range m.Inos {
		in, rec := c.find(s, ino)
		if in == nil || !in.Published {
			continue
		}
		atimes = p.appendAtime(atimes, in)
		if rec != nil {
			p.recordAndSend(in, s)
			continue
		}
		rec = p.record(in, s)
		rec.ID = l.capID
		c.Trace.Reply(s, rec)
	}
	p.sendAtimes(s, atimes)
	if m.Last {
		p.endLoan(s)
	}
}

// endLoan follows when s can have no borrowed caps any more.
func (p *Publication) endLoan(s *sessions.Session) {
	if s.Borrows {
		s.Borrows = false
		delete(p.loanOf, s)
		p.loans = slices.DeleteFunc(p.loans, func(l *loan) bool { return l.session == s })
	}
}

// resume ends the loan of a mount's previous process. Its open files must outlive an unlink.
func (p *Publication) resume(s *sessions.Session, open []wire.Ino) {
	for _, ino := range open {
		if in, rec := p.caps.find(s, ino); s.Borrows && in != nil && in.Published && rec == nil {
			p.record(in, s)
		}
	}
	p.endLoan(s)
}

// record adds what s may have borrowed to its cap on in.
func (p *Publication) record(in *cache.Inode, s *sessions.Session) *caps.Record {
	rec, held := p.caps.Ensure(in, s), lentCaps(in)
	if s.State() == sessions.Dead {
		held &^= sessions.FencedCaps
	}
	rec.Stale = rec.Stale || !s.Alive()
	Assume(rec, held)
	in.NoteCap(rec)
	return rec
}

// recordAndSend also tells the client, which releases the cap if it does not have the inode (Q-g).
func (p *Publication) recordAndSend(in *cache.Inode, s *sessions.Session) {
	rec := p.record(in, s)
	seq := rec.Seq
	p.caps.reissue(s, in, rec)
	if rec.Seq == seq && s.Alive() {
		p.caps.resend(s, in, rec)
	}
}

// appendAtime adds the access time of in, if a borrower may have an older one.
func (p *Publication) appendAtime(list []wire.AtimeUpdate, in *cache.Inode) []wire.AtimeUpdate {
	if !p.accessed[in.Ino()] {
		return list
	}
	return append(list, wire.AtimeUpdate{Ino: in.Ino(), Atime: in.Rec.Atime, TimeSeq: in.Rec.TimeSeq})
}

func (p *Publication) sendAtimes(s *sessions.Session, list []wire.AtimeUpdate) {
	if len(list) > 0 && s.Alive() {
		p.caps.Sessions.Send(s, 0, 0, &wire.AtimeNotice{Atimes: list})
	}
}
