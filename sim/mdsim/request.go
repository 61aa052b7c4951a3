package mdsim

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// call is a request on its way.
type call struct {
	s     *session
	ino   wire.Ino      // what it is about …
	req   *wire.Request // … and how: a part of a directory has a number of its own
	rec   *record       // of the history; nil: nobody judges it
	done  func(*wire.Reply)
	sent  int64  // validity when it was sent
	moves uint64 // client.moves then
	under uint64 // gen of the directory then, if its Fs was held
	hops  int
	said  bool // a waiter for a lock that was declared in the last reconnect
	asked int64
	over  bool

	awaits []*node // what an asynchronous or replayed request has changed, until the rank has run it
}

// start queues a request with the rank that has what it names, as far as is known.
func (c *client) start(r *wire.Request, rec *record, done func(*wire.Reply)) *call {
	cl := &call{ino: r.Ino, req: r, rec: rec, done: done}
	s := c.sessionWith(0)
	if in := c.nodes[r.Ino]; in != nil {
		s = in.at
	}
	if !s.askReplica(cl) {
		c.startOn(s, cl)
	}
	return cl
}

func (c *client) startOn(s *session, cl *call) {
	again := *cl.req
	again.Flags, again.GivenIno, again.Ino, again.PartEnd = 0, 0, cl.ino, 0
	s = c.address(s, &again)
	cl.req, cl.s, cl.sent, cl.said, cl.moves, cl.under = &again, s, s.valid, false, c.moves, c.nodes[cl.ino].held()
	r := cl.req
	if c.num%2 == 0 { // the others are of a build that does not know it
		r.Flags |= wire.ReqParted
	}
	if r.Op.Mutates() {
		s.lastTid++
		r.Tid = s.lastTid
		s.kept = append(s.kept, &kept{tid: r.Tid, call: cl})
	} else {
		s.readTid++
		r.Tid = s.readTid | wire.ReadTid
		s.reads[r.Tid] = cl
	}
	r.Oldest = s.oldest()
	c.w.say("c%d -> rank %d: %x %v %v/%s %v/%s %v", c.num, s.num, uint64(r.Tid), r.Op, r.Ino, r.Name, r.NewDir, r.NewName, r.Other)
	if s.state == sessOpen {
		s.send(r.Tid, r)
	}
}

const maxHops = 4

func (s *session) onRedirect(m *wire.Redirect) {
	c := s.c
	cl := s.takeBack(m.Tid)
	if cl == nil {
		return
	}
	c.w.res.Redirects++
	to := c.sessionWith(m.Rank)
	switch in := c.directory(m.Ino); {
	case in == nil && m.Frag != nil: // an eviction took the inode, so the fragment cannot be recorded
		cl.done(nil)
		return
	case in == nil:
	case m.Frag != nil:
		c.learnPart(in, m.Frag, m.Rank)
		if cl.req.Op == wire.OpReaddir { // there is nothing before it
			cl.req.Cookie = max(cl.req.Cookie, m.Frag.From-1)
			cl.rec.lo = cl.req.Cookie + 1
		}
	case in.ino == m.Ino:
		in.heardAt(to)
	default: // the part is with another rank, which is asked by way of the directory's
		in.losePart(func(p part) bool { return p.Ino == m.Ino })
		to = in.at
	}
	if cl.hops++; cl.hops <= maxHops && !to.gone() {
		c.startOn(to, cl)
		return
	}
	cl.hops = 0
	gen := c.gen
	c.w.after(50*ms, func() {
		c.do(func() {
			if c.gen != gen && cl.req.Op.Mutates() {
				cl.done(nil)
				return
			}
			if to.gone() {
				to = c.sessionWith(0)
			}
			c.startOn(to, cl)
		})
	})
}

func (s *session) onReply(m *wire.Reply) {
	c := s.c
	if m.Safe != 0 {
		s.onSafe(m.Safe)
	}
	var cl *call
	if m.Tid&wire.ReadTid != 0 {
		cl = s.reads[m.Tid]
		delete(s.reads, m.Tid)
	} else if k := s.find(m.Tid); k != nil && !k.dropped {
		cl = k.call
		cl.answered()
		if m.Early && m.Errno == 0 {
			if !k.early {
				s.turns++
				k.early, k.turn = true, s.turns
			}
			if m.Target != nil {
				cl.req.GivenIno = m.Target.Ino
			}
		} else {
			k.dropped = true
			if cl.rec != nil && m.Errno == 0 {
				cl.rec.safe = true
			}
			s.trim()
		}
	}
	if cl == nil {
		return
	}
	if cl.over { // a replay's answer: what it says of caps is the rank's last word
		for _, st := range []*wire.InodeStat{m.Dir, m.Target} {
			if st != nil && st.Cap != nil && c.nodes[st.Ino] != nil {
				c.applyStat(s, st)
			}
		}
		if m.Errno != 0 {
			c.w.fail("c%d: %v %v/%q was answered with success, and errno %d when it was sent again", c.num, cl.req.Op, cl.req.Ino, cl.req.Name, m.Errno)
		}
		return
	}
	if cl.req.Ino != cl.ino && errno(m.Errno) == eSTALE && c.nodes[cl.ino] != nil {
		c.partGone(cl)
		return
	}
	cl.over = true
	c.applyReply(cl, m)
	cl.done(m)
}

// applyReply takes in everything that a reply shows, in the order of the session.
func (c *client) applyReply(cl *call, m *wire.Reply) {
	s, r := cl.s, cl.req
	var target wire.Ino
	if m.Dir != nil {
		c.applyStat(s, m.Dir)
	}
	if m.Dir2 != nil {
		c.applyStat(s, m.Dir2)
	}
	if m.Target != nil {
		in := c.applyStat(s, m.Target)
		if target = in.ino; cl.before(in) {
			in.fresh &^= wire.MaskFile
		}
	}
	if f := m.Far; f != nil && m.Errno == 0 && m.Target == nil {
		in := c.node(f.Ino)
		in.heardAt(c.sessionWith(f.Rank))
		target = f.Ino
	}
	dir := c.nodes[cl.ino]
	if dir == nil {
		if to := c.nodes[r.NewDir]; to != nil && r.Op == wire.OpRename && m.Errno == 0 {
			to.dirState().forget(r.NewName)
		}
		return
	}
	switch r.Op {
	case wire.OpReaddir:
		if m.Errno == 0 {
			c.piece(cl, m)
			if c.learnListing(cl, dir, m); cl.before(dir) {
				dir.fresh &^= wire.MaskFile
				return
			}
		}
	case wire.OpLookup:
		if cl.before(dir) {
			return
		}
		if m.Errno == 0 || m.Errno == uint32(eNOENT) {
			dir.learn(cl, r.Name, target, m.Lease)
		}
	case wire.OpCreate, wire.OpMkdir, wire.OpLink:
		if m.Errno == 0 {
			dir.changed(cl, r.Name, target, m.Lease)
			if r.Op == wire.OpMkdir && target != 0 && c.nodes[target].cap.issued&caps.FileShared != 0 {
				c.nodes[target].dirState().complete = true
			}
		}
	case wire.OpUnlink, wire.OpRmdir:
		if m.Errno == 0 {
			dir.changed(cl, r.Name, 0, m.Lease)
		}
	case wire.OpRename:
		if m.Errno == 0 {
			c.renamed(cl, dir, m.Lease)
		}
	default:
		return
	}
	for _, st := range []*wire.InodeStat{m.Dir, m.Dir2} {
		if st != nil && st.Valid&wire.MaskFile != 0 {
			c.nodes[st.Ino].fresh |= wire.MaskFile
		}
	}
}

// before reports whether what cl shows of a directory may be older than a rename of ours into it, which another rank has
// answered (client/internal/reply).
func (cl *call) before(dir *node) bool { return cl.moves < dir.moved }

func (c *client) learnListing(cl *call, dir *node, m *wire.Reply) {
	fs := dir.cap.issued&dir.cap.pending&caps.FileShared != 0
	for i := range m.Entries {
		e := &m.Entries[i]
		if e.Stat != nil {
			c.applyStat(cl.s, e.Stat)
		}
		if !cl.before(dir) {
			dir.learn(cl, e.Name, e.Ino, e.Lease)
		}
	}
	if fs && !cl.before(dir) && m.End && cl.req.Cookie == 0 && cl.req.Ino == cl.ino {
		d := dir.dirState()
		d.complete = true
		for n, e := range d.names { // what it does not show is not there
			if e.gen != d.gen {
				delete(d.names, n)
			}
		}
	}
}

// renamed: the reply does not say what the names lead to, so unless both were known, both are forgotten.
func (c *client) renamed(cl *call, dir *node, l *wire.Lease) {
	r := cl.req
	nd := c.nodes[r.NewDir]
	if nd == nil {
		return
	}
	from, okFrom := dir.mayName(r.Name)
	to, okTo := nd.mayName(r.NewName)
	known := okFrom && okTo && from != 0 && dir.at == nd.at && len(dir.dirState().parts)+len(nd.dirState().parts) == 0
	if nd.at != cl.s || len(nd.dirState().parts) > 0 {
		c.moves++
		nd.moved = c.moves
	}
	if known && from == to {
		return
	}
	set := func(d *node, n string, ino wire.Ino, l *wire.Lease) {
		d.changed(cl, n, ino, l)
		if !known {
			d.dir.forget(n)
		}
	}
	if r.RenameFlags&wire.RenameExchange == 0 {
		to = 0
	}
	set(dir, r.Name, to, nil)
	set(nd, r.NewName, from, l)
}
