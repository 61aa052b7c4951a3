package mdsim

import (
	"github.com/capstan-fs/capstan/internal/base/loan"
	"github.com/capstan-fs/capstan/wire"
)

// offer is a rank's loan, with the rules that mounts run.
type offer struct {
	*loan.Loan
	replica wire.Rank
	link    *link
}

func (c *client) features() wire.ClientFeatures {
	if c.w.opt.Loans {
		return features | wire.ClientLoanZones
	}
	return features
}

func (s *session) hasLoan() bool { return s.loan != nil && s.loan.link == s.link }

func (s *session) lent(capID uint64) bool { return s.hasLoan() && s.loan.Lent(capID) }

func (s *session) capEnded(ino wire.Ino) {
	if s.hasLoan() {
		s.loan.CapEnded(ino)
	}
}

// withholds reports whether m is about a cap of which the rank has no record.
func (s *session) withholds(m wire.Message) bool {
	switch m := m.(type) {
	case *wire.CapUpdate:
		return s.lent(m.CapID)
	case *wire.CapRelease: // this client releases one at a time
		if s.lent(m.Caps[0].CapID) {
			return true
		}
		s.capEnded(m.Caps[0].Ino)
	}
	return false
}

func (s *session) onOffer(m *wire.LoanOffer) {
	l := &offer{Loan: loan.New(m), replica: m.Replica, link: s.link}
	s.c.trim(s, 0) // like a new mount, it has everything still to read
	s.loan = l
	s.c.sessionWith(m.Replica)
	s.c.w.after(s.c.w.between(50*ms, 400*ms), func() {
		s.c.do(func() {
			if s.loan == l && s.hasLoan() {
				s.returnLoan()
			}
		})
	})
}

func (s *session) onLoanNotice(m *wire.LoanNotice) {
	if !s.hasLoan() {
		return
	}
	s.loan.Notice(m)
	if m.Recall {
		s.returnLoan()
	}
}

func (s *session) returnLoan() {
	list := s.loan.Return(s.holding)
	s.loan = nil
	for _, m := range list {
		s.send(0, m)
	}
}

func (s *session) holding(ino wire.Ino) loan.Holding {
	has := loan.Holding{InUse: s.c.asking(ino)}
	if in := s.c.nodes[ino]; in != nil {
		has.Cap = in.cap.id != 0
		has.Borrowed = in.at == s && s.lent(in.cap.id)
		has.Revoking = in.at == s && in.cap.job
		has.InUse = has.InUse || in.opens+in.unanswered > 0
	}
	return has
}

// askReplica reports whether it has sent a call for the rank of s to a replica instead.
func (s *session) askReplica(cl *call) bool {
	c, r, l := s.c, cl.req, s.loan
	if !s.hasLoan() || r.Op != wire.OpReaddir && (r.Op != wire.OpLookup || !wire.ValidName(r.Name)) {
		return false
	}
	dir, replica := c.nodes[cl.ino], c.sessionWith(l.replica)
	seq, mayAsk := l.MayAsk()
	if !mayAsk {
		done := cl.done
		cl.done = func(m *wire.Reply) {
			if m != nil && cl.s == s {
				l.Confirm()
			}
			done(m)
		}
		return false
	}
	if dir == nil || dir.held() == 0 || len(dir.dir.parts) > 0 || replica.state != sessOpen {
		return false
	}
	read := &wire.Request{Op: wire.OpReadReplica, Name: r.Name, Cookie: r.Cookie, Replica: &wire.ReplicaRead{Auth: s.num, Seq: seq}}
	if r.Op == wire.OpLookup {
		read.Replica.Bits = uint8(c.w.rng.IntN(3))
	}
	cl.s, cl.moves, cl.under = s, c.moves, dir.held()
	c.startOn(replica, &call{ino: cl.ino, req: read, done: func(m *wire.Reply) {
		if s.loan != l || !s.takeFromReplica(cl, m) {
			c.startOn(c.node(cl.ino).at, cl)
		}
	}})
	return true
}

// takeFromReplica completes a call if the reply is current.
func (s *session) takeFromReplica(cl *call, m *wire.Reply) bool {
	c, dir := s.c, s.c.nodes[cl.ino]
	switch {
	case m == nil || m.Errno != 0 || !s.hasLoan() || !s.usable():
		return false
	case !s.loan.Current(m) || s.loan.Foreign(m):
		return false
	case dir.held() != cl.under || dir.at != s || dir.cap.job:
		return false
	}
	for i := range m.Entries {
		m.Entries[i].Stat = s.borrow(m.Entries[i].Stat)
	}
	switch {
	case cl.req.Op == wire.OpReaddir:
	case len(m.Entries) == 0:
		m.Errno = uint32(eNOENT)
	case m.Entries[0].Stat == nil:
		return false
	default:
		m.Target = m.Entries[0].Stat
	}
	c.w.res.ReplicaReads++
	c.applyReply(cl, m)
	cl.done(m)
	return true
}

// borrow returns st with the loan's cap id, or nil if its inode is to be left alone.
func (s *session) borrow(st *wire.InodeStat) *wire.InodeStat {
	if st == nil {
		return nil
	}
	st = s.loan.Borrow(st, s.holding(st.Ino))
	if st != nil {
		s.c.w.res.Borrowed++
	}
	return st
}
