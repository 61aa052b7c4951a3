package mdsim

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// link is one connection of a client to a daemon: in order, until one of the two dies.
type link struct {
	key      mds.SessionKey
	d        *daemon
	life     int
	s        *session
	gen      int
	toD, toC lane
	over     bool
}

// toClient says something to the client.
func (l *link) toClient(tid uint64, m wire.Message) {
	w := l.d.w
	m = w.through(m)
	w.send(&l.toC, func() {
		l.s.c.do(func() {
			if l.s.link == l && l.gen == l.s.c.gen {
				l.s.hear(m)
			}
		})
	})
}

// toDaemon says something to the rank.
func (l *link) toDaemon(tid uint64, m wire.Message) {
	w := l.d.w
	m = w.through(m)
	inst := l.s.c.inst
	w.send(&l.toD, func() {
		if l.d.life != l.life {
			return
		}
		l.d.do(func() {
			if l.d.life == l.life && l.d.links[l.key] == l {
				l.d.event(mds.Event{Kind: mds.FromSession, Session: l.key, Tid: tid, Msg: m, Instance: inst})
			}
		})
	})
}

// broken ends the connection: one side is gone. The other hears of it.
func (l *link) broken() {
	if l.over {
		return
	}
	l.over = true
	w := l.d.w
	w.sever(&l.toC)
	w.sever(&l.toD)
	w.after(w.between(2*ms, 30*ms), func() {
		l.s.c.do(func() {
			if l.s.link == l {
				l.s.unlink()
			}
		})
		if l.d.life == l.life {
			l.d.do(func() {
				if l.d.life == l.life && l.d.links[l.key] == l {
					delete(l.d.links, l.key)
					l.d.event(mds.Event{Kind: mds.SessionGone, Session: l.key})
				}
			})
		}
	})
}

type sessState uint8

const (
	sessNone sessState = iota
	sessOpening
	sessReconnecting
	sessOpen
)

// session is what a client has with one rank, as client/internal/session has it: tids, what is not safe yet, the
// times of validity.
type session struct {
	inos inoRange
	loan *offer

	c     *client
	num   wire.Rank
	link  *link
	state sessState
	known bool // a session exists: the next link reconnects

	validity  int64
	valid     int64 // caps may be used until then
	renewSeq  uint64
	renewSent map[uint64]int64
	lastRenew int64
	openSent  int64

	lastTid, readTid wire.Tid
	kept             []*kept
	turns            int // answers that are not safe so far
	reads            map[wire.Tid]*call
	coming           []*leaving // files with our locks that may come to this rank
}

// kept is one entry of the one order of tids: a mutating request or a cap flush.
type kept struct {
	tid     wire.Tid
	call    *call
	early   bool
	turn    int // … the how manieth of these it was: so they are done again
	dropped bool
}

func (c *client) sessionWith(r wire.Rank) *session {
	for _, s := range c.sessions {
		if s.num == r {
			return s
		}
	}
	s := &session{c: c, num: r, renewSent: map[uint64]int64{}, reads: map[wire.Tid]*call{}}
	c.sessions = append(c.sessions, s)
	slices.SortFunc(c.sessions, func(a, b *session) int { return int(a.num) - int(b.num) })
	s.keep()
	return s
}

func (s *session) usable() bool { return s.c.w.now < s.valid }

func (s *session) send(tid wire.Tid, m wire.Message) {
	if s.link != nil && !s.withholds(m) {
		s.link.toDaemon(uint64(tid), m)
	}
}

// gone reports whether the session's rank should not be there, by the client's map.
func (s *session) gone() bool {
	in, there := s.c.fsmap.Ranks[s.num]
	return s.num > 0 && (!there || in.State == clustermap.RankNone || in.State == clustermap.RankStopped)
}

// keep looks after the link: to whoever holds the rank.
func (s *session) keep() {
	c := s.c
	w := c.w
	if c.dead {
		return
	}
	if c.frozen > w.now {
		w.at(c.frozen, s.keep) // behind what has come meanwhile
		return
	}
	in := c.fsmap.Ranks[s.num]
	if l := s.link; l != nil && !s.gone() && in.Daemon.Instance != l.d.inst && in.State != clustermap.RankFailed && in.State != clustermap.RankNone {
		l.broken()
		s.unlink()
	}
	if s.gone() && s.link == nil { // else what it said last may still be on its way
		s.leave()
	}
	ready := in.State == clustermap.RankActive || s.known && (in.State == clustermap.RankReconnect || in.State == clustermap.RankClientReplay)
	if s.link == nil && ready && !s.gone() {
		for _, d := range w.daemons {
			if d.up && d.inst == in.Daemon.Instance && d.frozen <= w.now {
				s.connect(d)
			}
		}
	}
	s.renewIfDue()
	w.after(w.between(2*ms, 25*ms), s.keep)
}

func (s *session) connect(d *daemon) {
	c := s.c
	l := &link{key: mds.SessionKey(c.inst.Nonce), d: d, life: d.life, s: s, gen: c.gen}
	if old := d.links[l.key]; old != nil {
		old.over = true
		d.event(mds.Event{Kind: mds.SessionGone, Session: l.key})
	}
	d.links[l.key] = l
	s.link = l
	if s.known {
		s.state = sessReconnecting
		s.sendReconnect()
		return
	}
	s.state = sessOpening
	s.openSent = c.w.now
	s.send(0, &wire.SessionOpen{Features: c.features(), Instance: c.inst, Host: "sim", Previous: c.previous})
}

func (s *session) unlink() {
	s.link, s.state = nil, sessNone
}

// leave ends a session with a rank that has stopped for good: what was answered is safe, what was not is
// asked of rank 0.
func (s *session) leave() {
	if !s.known && len(s.kept) == 0 && len(s.reads) == 0 {
		return
	}
	c := s.c
	s.known, s.state, s.valid = false, sessNone, 0
	if s.link != nil {
		s.link.broken()
		s.link = nil
	}
	for _, in := range c.all {
		in.losePart(func(p part) bool { return p.at == s.num })
		if in.at == s {
			in.moveTo(c.sessionWith(0))
		}
	}
	var again []*call
	for _, k := range slices.Clone(s.kept) {
		if !k.dropped && !k.early {
			again = append(again, s.takeBack(k.tid))
		}
	}
	for _, t := range s.readTids() {
		again = append(again, s.takeBack(t))
	}
	s.onSafe(s.lastTid)
	for _, cl := range again {
		c.startOn(c.sessionWith(0), cl)
	}
}

func (s *session) extend(sent int64) { s.valid = max(s.valid, sent+s.validity) }

func (s *session) renewIfDue() {
	now := s.c.w.now
	if s.state != sessOpen || s.c.frozen > now || now-s.lastRenew < s.validity/3 {
		return
	}
	s.lastRenew = now
	s.renewSeq++
	s.renewSent[s.renewSeq] = now
	s.send(0, &wire.Renew{Seq: s.renewSeq})
}

func (s *session) oldest() wire.Tid {
	for _, k := range s.kept {
		if !k.dropped {
			return k.tid
		}
	}
	return s.lastTid + 1
}

func (s *session) find(t wire.Tid) *kept {
	for _, k := range s.kept {
		if k.tid == t {
			return k
		}
	}
	return nil
}

func (s *session) trim() {
	s.kept = slices.DeleteFunc(s.kept, func(k *kept) bool { return k.dropped })
}

func (s *session) readTids() []wire.Tid {
	out := make([]wire.Tid, 0, len(s.reads))
	for t := range s.reads {
		out = append(out, t)
	}
	slices.Sort(out)
	return out
}

// takeBack forgets that an unanswered request was asked of s.
func (s *session) takeBack(tid wire.Tid) *call {
	if tid&wire.ReadTid != 0 {
		cl := s.reads[tid]
		delete(s.reads, tid)
		return cl
	}
	k := s.find(tid)
	if k == nil || k.dropped || k.early {
		return nil
	}
	k.dropped = true
	s.trim()
	return k.call
}

// onSafe drops what the watermark covers.
func (s *session) onSafe(t wire.Tid) {
	for _, k := range s.kept {
		if k.tid <= t && k.early {
			k.call.answered()
			k.dropped = true
			if k.call != nil && k.call.rec != nil {
				k.call.rec.safe = true
			}
		}
	}
	s.trim()
}

func (s *session) hear(m wire.Message) {
	c := s.c
	if c.w.opt.Verbose != nil {
		c.w.say("c%d <- rank %d: %s", c.num, s.num, brief(m))
	}
	switch m := m.(type) {
	case *wire.SessionOpened:
		s.validity = int64(m.ValidityMs) * ms
		s.known, s.state, s.inos = true, sessOpen, inoRange{asking: s.inos.asking}
		s.extend(s.openSent)
		s.lastRenew = s.openSent
		if m.RootStat.Ino != 0 {
			c.applyStat(s, &m.RootStat)
		}
		s.sayAllComing()
		s.resend(0)
	case *wire.Reconnected:
		if !m.Known {
			c.startAnew("the rank does not know it")
			return
		}
		s.state, s.lastRenew = sessOpen, 0
		s.renewIfDue()
		s.resend(wire.ReqRetry)
		for _, in := range c.all {
			if in.at == s && in.cap.unsaid {
				in.cap.unsaid = false
				c.update(in, nil)
			}
		}
	case *wire.RenewAck:
		sent, ok := s.renewSent[m.Seq]
		if !ok {
			return
		}
		for n := range s.renewSent {
			if n <= m.Seq {
				delete(s.renewSent, n)
			}
		}
		if m.Stale || !s.usable() {
			for _, in := range c.all {
				if in.at == s {
					in.voidShared(m.Stale)
				} else if in.partsAt(s) {
					in.dropLeases()
				}
			}
		}
		s.extend(sent)
	case *wire.Safe:
		s.onSafe(m.Tid)
	case *wire.Reply:
		s.onReply(m)
	case *wire.Redirect:
		s.onRedirect(m)
	case *wire.Parted:
		if in := c.nodes[m.Redirect.Ino]; in != nil {
			c.learnParts(in, m.Parts)
		}
		s.onRedirect(&m.Redirect)
	case *wire.CapGrant:
		c.onCap(s, m)
	case *wire.LeaseRevoke:
		c.onLeaseRevoke(s, m)
	case *wire.Evicted:
		c.startAnew(m.Reason)
	case *wire.SessionClosed:
		if s.num > 0 {
			s.leave()
		}
		s.known, s.state = false, sessNone
		if s.link != nil {
			s.link.broken()
			s.link = nil
		}
	case *wire.Recall:
		c.trim(s, int(m.Max))
	case *wire.LoanOffer:
		s.onOffer(m)
	case *wire.LoanNotice:
		s.onLoanNotice(m)
	case *wire.LockQueued:
		if cl := s.reads[m.Tid]; cl != nil {
			cl.req.Lock.Ticket = m.Ticket
		}
	case *wire.LocksLeave:
		s.onLocksLeave(m)
	default:
		c.w.fail("a client hears %T", m)
	}
}

// resend sends what has no answer.
func (s *session) resend(fl wire.ReqFlags) {
	for _, k := range s.kept {
		if !k.dropped && !k.early {
			k.call.req.Flags, k.call.req.Oldest = fl, s.oldest()
			s.send(k.tid, k.call.req)
		}
	}
	for _, t := range s.readTids() {
		if s.reads[t].said && fl == wire.ReqRetry {
			continue // the rank answers its tid
		}
		s.reads[t].req.Flags = fl
		s.send(t, s.reads[t].req)
	}
}

// sendReconnect tells a new holder what the session has, then its unsafe requests.
func (s *session) sendReconnect() {
	c := s.c
	if !s.usable() {
		for _, in := range c.all {
			if in.at == s {
				in.voidShared(true)
			} else if in.partsAt(s) {
				in.dropLeases()
			}
		}
	}
	s.sayAllComing()
	s.inos.next = s.inos.end
	m := &wire.Reconnect{Features: c.features(), Instance: c.inst, Oldest: s.oldest()}
	for _, in := range c.all {
		if in.at == s || in.partsAt(s) { // a new holder knows of no lease
			in.dropLeases()
		}
		if in.at != s {
			continue
		}
		if in.isDir() {
			in.cap.issued, in.cap.pending = in.cap.issued&^caps.FileExcl, in.cap.pending&^caps.FileExcl
		}
		if in.cap.id != 0 {
			m.Caps = append(m.Caps, wire.ReconnectCap{Ino: in.ino, Parent: in.parent, Name: in.name, Issued: in.cap.issued, Wanted: in.wanted(), Region: in.cap.region})
		}
	}
	s.declareLocks(m)
	if len(m.Caps)+len(m.Locks) > 0 {
		s.send(0, m)
	}
	for _, k := range slices.SortedStableFunc(slices.Values(s.kept), func(a, b *kept) int { return cmp.Compare(a.turn, b.turn) }) {
		if k.early && !k.dropped {
			r := k.call.req
			r.Flags, r.Oldest = wire.ReqReplay, s.oldest()
			k.call.await(c.nodes[k.call.ino], c.nodes[r.NewDir], c.nodes[r.Other], c.nodes[r.GivenIno]) // client/internal/inode
			s.send(k.tid, r)
		}
	}
	s.send(0, &wire.Reconnect{Features: c.features(), Instance: c.inst, Oldest: s.oldest(), Last: true})
}
