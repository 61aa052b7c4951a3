package mdsim

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// client is a mount, by the rules that client/ keeps: a cache that answers for as long as caps and leases stand
// behind it, requests that are kept until they are safe, a session with each rank. A kernel that is slow to
// forget is played by going on with what is asked back until the answer to that leaves.
type client struct {
	w        *World
	num      int
	gen      int    // counts instances
	moves    uint64 // renames into directories of other ranks than the one that answered
	inst     wire.Instance
	previous wire.Instance // that was evicted
	dead     bool
	fsmap    *clustermap.FSMap
	sessions []*session
	nodes    map[wire.Ino]*node
	parts    map[wire.Ino]wire.Ino // which directory a part belongs to
	all      []*node               // in the order in which they were heard of
	procs    []*proc
	mute     int64 // it answers no questions until then
	frozen   int64
	inbox    []func()
}

func (w *World) newClient() *client {
	c := &client{w: w, num: len(w.clients) + 1, inst: wire.Instance{Kind: wire.KindClient, Num: uint32(len(w.clients) + 1), Nonce: w.draw()},
		fsmap: w.mon.state.FS, nodes: map[wire.Ino]*node{}, parts: map[wire.Ino]wire.Ino{}}
	w.clients = append(w.clients, c)
	c.sessionWith(0)
	return c
}

// do runs something in the process, later when that is frozen.
func (c *client) do(f func()) {
	switch {
	case c.dead:
	case c.frozen > c.w.now:
		c.inbox = append(c.inbox, f)
	default:
		f()
	}
}

func (c *client) freeze(t int64) {
	if c.frozen > c.w.now || c.dead {
		return
	}
	c.w.say("c%d is frozen for %d ms", c.num, t/ms)
	c.frozen = c.w.now + t
	c.w.at(c.frozen, func() {
		c.frozen = 0
		in := c.inbox
		c.inbox = nil
		for _, f := range in {
			c.do(f)
		}
	})
}

func (c *client) mapped(f *clustermap.FSMap) {
	if newer(c.fsmap, f) {
		c.fsmap = f
	}
}

// die ends a mount for good.
func (c *client) die() {
	c.w.say("c%d dies", c.num)
	c.dead = true
	c.lose()
	for _, s := range c.sessions {
		if s.link != nil {
			s.link.broken()
		}
	}
}

// lose marks what may be lost with the instance: what is not safe happened or not, and what was seen on the
// strength of that says nothing.
func (c *client) lose() {
	for _, s := range c.sessions {
		for _, k := range s.kept {
			if !k.dropped && k.call.rec != nil {
				k.call.rec.maybe = true
			}
		}
	}
	c.w.doubt(c.num, c.gen)
}

// startAnew is what an evicted client does: another instance, which knows nothing. Who waits for a change hears
// that it is lost; what changes nothing is asked again.
func (c *client) startAnew(why string) {
	w := c.w
	w.say("c%d begins anew: %s", c.num, why)
	w.res.Evicted++
	c.lose()
	c.gen++
	c.previous = c.inst
	c.inst.Nonce = w.draw()
	var again, lost []*call
	for _, s := range c.sessions {
		for _, k := range s.kept {
			if !k.dropped && !k.early {
				lost = append(lost, k.call)
			}
		}
		for _, t := range s.readTids() {
			if s.reads[t].req.Op == wire.OpSetlk {
				lost = append(lost, s.reads[t])
			} else {
				again = append(again, s.reads[t])
			}
		}
		s.coming = nil
		if s.link != nil {
			s.link.broken()
		}
		s.link, s.state, s.known, s.valid, s.lastRenew = nil, sessNone, false, 0, 0
		clear(s.renewSent)
		clear(s.reads)
		s.kept = nil
	}
	c.nodes, c.parts, c.all = map[wire.Ino]*node{}, map[wire.Ino]wire.Ino{}, nil
	for _, cl := range lost {
		cl.done(nil)
	}
	for _, cl := range again {
		r := *cl.req
		r.Ino = cl.ino
		c.start(&r, cl.rec, cl.done)
	}
}

// node is an inode as a client knows it.
type node struct {
	c      *client
	ino    wire.Ino
	at     *session
	parent wire.Ino // how it was reached last
	name   string

	attr  wire.Attr
	fresh wire.AttrMask // groups that are current while the bit behind them is issued
	cap   capState
	opens int
	moved uint64          // the last of client.moves into it
	locks []wire.FileLock // held
	names map[string]*name
	dir   *dirState
	claim *caps.Region // not nil: it is open for writing

	layout     wire.Layout // of new files, under a delegation
	embedded   bool
	unanswered int // asynchronous requests that change it
}

type capState struct {
	id           uint64 // 0: none
	seq, applied uint32
	mseq         uint32
	pending      caps.Bits // as told last
	issued       caps.Bits // used
	job          bool      // something is being given up
	owed, unsaid bool
	told         caps.Bits // wanted, as the rank knows it
	region       *caps.Region
	keep         wire.SnapID // that its writes would name
}

type dirState struct {
	gen      uint64 // names of another one are not covered by Fs
	names    map[string]*name
	complete bool
	parts    []part // that other ranks have
	shared   bool   // others have names of it, by the last word on its cap

	forgotten uint64 // counts the calls of forget
}

// forget ends what is known of a name.
func (d *dirState) forget(n string) {
	d.forgotten++
	delete(d.names, n)
	d.complete = false
}

type name struct {
	ino   wire.Ino
	gen   uint64
	lease int64 // until
}

func (c *client) node(i wire.Ino) *node {
	in := c.nodes[i]
	if in == nil {
		in = &node{c: c, ino: i, at: c.sessionWith(0)}
		c.nodes[i] = in
		c.all = append(c.all, in)
	}
	return in
}

func (in *node) isDir() bool { return in.attr.Mode&0170000 == 0040000 }

func (in *node) dirState() *dirState {
	if in.dir == nil {
		in.dir = &dirState{gen: 1, names: map[string]*name{}}
	}
	return in.dir
}

func (in *node) wanted() caps.Bits {
	if in.opens == 0 {
		return 0
	}
	if in.claim != nil {
		return caps.FileShared | caps.FileRd | caps.FileWr
	}
	return caps.FileShared | caps.FileCache | caps.FileRd | caps.AuthShared | caps.XattrShared
}

func (in *node) moveTo(s *session) {
	if in.at == s {
		return
	}
	if in.cap.id != 0 {
		in.at.capEnded(in.ino)
	}
	in.at = s
	if in.cap.id != 0 {
		in.voidShared(true)
		in.cap = capState{}
		if in.opens > 0 {
			in.c.start(&wire.Request{Op: wire.OpOpen, Ino: in.ino, Want: in.wanted()}, nil, func(*wire.Reply) {})
		}
	}
}

// heardAt is moveTo when the word of it may be old (client/internal/capability).
func (in *node) heardAt(s *session) bool {
	if in.at != s && in.cap.id != 0 && in.at.usable() && (in.cap.issued|in.cap.pending)&^caps.Pin != 0 {
		return false
	}
	in.moveTo(s)
	return true
}

func (in *node) voidShared(stale bool) {
	if stale {
		in.cap.issued &= caps.Pin
		in.cap.pending &= caps.Pin
		in.fresh = 0
	}
	if d := in.dir; d != nil {
		d.gen++
		d.complete = false
		for _, e := range d.names {
			e.lease = 0
		}
	}
}

var groups = [...]struct {
	mask wire.AttrMask
	bits caps.Bits
}{
	{wire.MaskAuth, caps.AuthShared},
	{wire.MaskLink, caps.LinkShared},
	{wire.MaskFile, caps.FileShared | caps.FileExcl},
}

// mayAttr: the cache may show these groups.
func (in *node) mayAttr(mask wire.AttrMask) bool {
	if mask&wire.MaskLink != 0 && in.isDir() {
		mask |= wire.MaskFile
	}
	for _, g := range groups {
		if mask&g.mask != 0 && (in.cap.issued&g.bits == 0 || in.fresh&g.mask == 0) {
			return false
		}
	}
	return in.at.usable()
}

// mayName: what a name leads to by the cache; 0 is a known absence.
func (in *node) mayName(n string) (wire.Ino, bool) {
	d := in.dir
	if d == nil || !in.at.usable() {
		return 0, false
	}
	fs := in.cap.issued&caps.FileShared != 0
	e := d.names[n]
	switch {
	case e != nil && (fs && e.gen == d.gen || in.c.w.now < e.lease):
		return e.ino, true
	case fs && d.complete:
		return 0, true
	}
	return 0, false
}

// learn notes what a reply said of a name.
func (in *node) learn(cl *call, n string, ino wire.Ino, l *wire.Lease) {
	d := in.dirState()
	if to := in.c.nodes[ino]; to != nil {
		to.parent, to.name = in.ino, n
	}
	// What is being given up covers nothing new.
	fs := in.cap.issued&in.cap.pending&caps.FileShared != 0
	if fs && cl.late(in) {
		if e := d.names[n]; e != nil && e.gen == d.gen {
			return
		}
		if fs = false; l == nil {
			delete(d.names, n)
			return
		}
		d.names[n] = &name{ino: ino, lease: cl.sent}
		return
	}
	if !fs && l == nil {
		delete(d.names, n)
		d.complete = false
		return
	}
	e := &name{ino: ino}
	if fs {
		e.gen = d.gen
	} else {
		d.complete = false
	}
	if l != nil {
		e.lease = cl.sent
	}
	d.names[n] = e
}

// changed notes a change of ours.
func (in *node) changed(cl *call, n string, ino wire.Ino, l *wire.Lease) {
	in.learn(cl, n, ino, l)
	in.fresh &^= wire.MaskFile
}

// held is the gen of a directory while its Fs is ours; 0: it is not.
func (in *node) held() uint64 {
	if in == nil || in.dir == nil || in.cap.issued&in.cap.pending&caps.FileShared == 0 {
		return 0
	}
	return in.dir.gen
}

// late: another rank than the one that gave Fs shows something of dir, and it may be of before (client/internal/reply).
func (cl *call) late(dir *node) bool { return cl.s != dir.at && cl.under != dir.dir.gen }

// applyStat takes in what a message of s shows of an inode.
func (c *client) applyStat(s *session, st *wire.InodeStat) *node {
	in := c.node(st.Ino)
	if !in.heardAt(s) {
		if st.Cap != nil {
			s.send(0, &wire.CapRelease{Caps: []wire.ReleasedCap{{Ino: st.Ino, CapID: st.Cap.ID, Mseq: st.Cap.Mseq, IssueSeq: st.Cap.Seq}}})
		}
		return in
	}
	c.w.identify(st)
	had := in.cap.issued
	in.applyAttr(st)
	if st.Cap != nil {
		c.applyCap(in, st.Cap, false)
	}
	in.settleFresh(had, st)
	return in
}

func (in *node) applyAttr(st *wire.InodeStat) {
	in.hideOutdated(st)
	a, m := &in.attr, &st.Attr
	if m.Mode != 0 {
		a.Mode, in.embedded = a.Mode&07777|m.Mode&0170000, st.Embedded
	}
	if st.Valid&wire.MaskAuth != 0 {
		a.Mode, a.UID = m.Mode, m.UID
	}
	if st.Valid&wire.MaskLink != 0 {
		a.Nlink = m.Nlink
	}
	if st.Valid&wire.MaskFile != 0 {
		a.Size = m.Size
	}
}

func (in *node) settleFresh(had caps.Bits, st *wire.InodeStat) {
	for _, g := range groups {
		if st.Valid&g.mask != 0 {
			in.fresh |= g.mask
		} else if had&g.bits == 0 {
			in.fresh &^= g.mask
		}
	}
}

// applyCap takes in the rank's newest word on a cap. owe: it must be answered.
func (c *client) applyCap(in *node, m *wire.Cap, owe bool) {
	r := &in.cap
	if r.id != m.ID {
		*r = capState{id: m.ID, issued: r.issued, pending: r.pending, job: r.job, owed: r.owed, region: r.region, keep: r.keep}
	}
	if owe || m.Keep != nil || m.Pending&caps.AnyWrite != 0 {
		r.keep = m.Keep.Newest()
	}
	r.mseq, r.seq = m.Mseq, m.Seq
	if m.Pending&^r.pending&caps.FileShared != 0 && in.isDir() {
		d := in.dirState()
		d.gen++
		d.complete = false
	}
	if r.pending = m.Pending; m.Pending&(caps.FileRd|caps.FileWr) != 0 {
		r.region = m.Region
	}
	r.owed = r.owed || owe
	if r.job {
		return
	}
	if r.issued&^r.pending == 0 {
		r.issued, r.applied = r.pending, r.seq
		c.w.checkCaps(c, in)
		if r.owed {
			r.owed = false
			c.update(in, nil)
		}
		return
	}
	r.owed, r.job = true, true
	gen := c.gen
	c.w.at(max(c.w.now+c.w.answerDelay(), c.mute), func() {
		c.do(func() {
			if c.gen == gen && in.cap.job {
				c.finishRevoke(in)
			}
		})
	})
}

func (w *World) answerDelay() int64 {
	if w.dice(w.slowAnswer) {
		return w.between(ms, 100*ms)
	}
	return w.between(0, 200_000)
}

// finishRevoke gives up what was asked back, and says so.
func (c *client) finishRevoke(in *node) {
	r := &in.cap
	leaving := r.issued &^ r.pending
	r.job = false
	if r.id == 0 {
		return
	}
	var keep []string
	if d := in.dir; d != nil && leaving&caps.FileShared != 0 {
		if in.at.usable() && in.at.state == sessOpen && r.pending != 0 && !d.shared && c.w.dice(0.5) {
			keep = in.keepNames()
		}
		d.gen++
		d.complete = false
	}
	for _, g := range groups {
		if leaving&g.bits != 0 {
			in.fresh &^= g.mask
		}
	}
	if r.pending == 0 {
		in.at.send(0, &wire.CapRelease{Caps: []wire.ReleasedCap{{Ino: in.ino, CapID: r.id, Mseq: r.mseq, IssueSeq: r.seq}}})
		*r = capState{}
		return
	}
	r.issued, r.applied, r.owed = r.pending, r.seq, false
	c.w.checkCaps(c, in)
	c.update(in, keep)
}

// keepNames lets some names go on under leases when Fs ends.
func (in *node) keepNames() (keep []string) {
	d := in.dir
	for _, n := range in.c.w.names {
		e := d.names[n]
		switch {
		case e != nil && e.gen == d.gen:
			e.lease = in.at.valid
		case e == nil && d.complete:
			d.names[n] = &name{lease: in.at.valid}
		default:
			continue
		}
		keep = append(keep, n)
	}
	return keep
}

// update says where we stand on a cap.
func (c *client) update(in *node, names []string) {
	r, s := &in.cap, in.at
	if r.id == 0 {
		return
	}
	if r.unsaid = s.state != sessOpen; r.unsaid {
		return
	}
	r.told = in.wanted()
	s.send(0, &wire.CapUpdate{Ino: in.ino, CapID: r.id, Seq: r.applied, Mseq: r.mseq, Retained: r.issued, Wanted: r.told, Oldest: s.oldest(), Names: names, Claim: in.claim})
}

func (c *client) onCap(s *session, m *wire.CapGrant) {
	st := &m.Stat
	if st.Cap == nil {
		return
	}
	in := c.nodes[st.Ino]
	if m.Op == wire.CapExport {
		c.onExported(s, in, m.To)
		for _, ino := range m.With {
			c.onExported(s, c.nodes[ino], m.To)
		}
		return
	}
	if (in == nil || in.at != s || in.cap.id == 0 && s.state == sessOpen && m.Op != wire.CapGrantOp) && !(in != nil && in.opens > 0 && in.heardAt(s)) {
		s.send(0, &wire.CapRelease{Caps: []wire.ReleasedCap{{Ino: st.Ino, CapID: st.Cap.ID, Mseq: st.Cap.Mseq, IssueSeq: st.Cap.Seq}}})
		return
	}
	if m.Op == wire.CapRange || m.Op == wire.CapRevoke && m.Again && in.cap.job && st.Cap.ID == in.cap.id && st.Cap.Seq == in.cap.seq {
		return
	}
	c.w.identify(st)
	had := in.cap.issued
	if in.dir != nil {
		in.dir.shared = m.Shared
	}
	in.applyAttr(st)
	c.applyCap(in, st.Cap, m.Op == wire.CapRevoke)
	in.settleFresh(had, st)
}

func (c *client) onExported(s *session, in *node, to wire.Rank) {
	if in == nil || in.at != s || to == s.num {
		return
	}
	in.moveTo(c.sessionWith(to))
}

// onLeaseRevoke gives up one name a little later, and uses it until then.
func (c *client) onLeaseRevoke(s *session, m *wire.LeaseRevoke) {
	gen, link := c.gen, s.link
	c.w.at(max(c.w.now+c.w.answerDelay(), c.mute), func() {
		c.do(func() {
			if c.gen != gen {
				return
			}
			if in := c.directory(m.Dir); in != nil && in.dir != nil {
				if e := in.dir.names[m.Name]; e != nil {
					e.lease = 0
				}
			}
			if s.link == link {
				s.send(0, &wire.LeaseAck{Dir: m.Dir, Name: m.Name, Seq: m.Seq})
			}
		})
	})
}

// forget drops an inode that nobody uses, and its cap.
func (c *client) forget(in *node) {
	if in.opens > 0 || in.unanswered > 0 || in.cap.job || in.ino == wire.RootIno || c.asking(in.ino) {
		return
	}
	delete(c.nodes, in.ino)
	c.all = slices.DeleteFunc(c.all, func(x *node) bool { return x == in })
	if r := &in.cap; r.id != 0 {
		in.at.send(0, &wire.CapRelease{Caps: []wire.ReleasedCap{{Ino: in.ino, CapID: r.id, Mseq: r.mseq, IssueSeq: r.seq}}})
	}
}

// trim gives up what s gave and nobody uses, until there are no more than most.
func (c *client) trim(s *session, most int) {
	n := 0
	for _, in := range c.all {
		if in.at == s && in.cap.id != 0 {
			n++
		}
	}
	for _, in := range slices.Clone(c.all) {
		if n > most && in.at == s && in.cap.id != 0 && c.nodes[in.ino] == in {
			if c.forget(in); c.nodes[in.ino] != in {
				n--
			}
		}
	}
}

// asking: a request about an inode is on its way, which keeps it.
func (c *client) asking(ino wire.Ino) bool {
	for _, s := range c.sessions {
		for _, k := range s.kept {
			if !k.early && !k.dropped && (k.call.ino == ino || k.call.req.NewDir == ino) {
				return true
			}
		}
		for _, cl := range s.reads {
			if cl.ino == ino {
				return true
			}
		}
	}
	return false
}

func brief(m wire.Message) string {
	switch m := m.(type) {
	case *wire.Reply:
		s := fmt.Sprintf("reply %x errno %d early %v", uint64(m.Tid), m.Errno, m.Early)
		if t := m.Target; t != nil {
			s += fmt.Sprintf(" ino %v nlink %d", t.Ino, t.Attr.Nlink)
			if t.Cap != nil {
				s += " " + t.Cap.Pending.String()
			}
		}
		if m.Lease != nil {
			s += fmt.Sprintf(" lease %s=%v", m.Lease.Name, m.Lease.Ino)
		}
		if m.Far != nil {
			s += fmt.Sprintf(" far %+v", *m.Far)
		}
		return s
	case *wire.CapGrant:
		return fmt.Sprintf("%v %v %v seq %d", m.Op, m.Stat.Ino, m.Stat.Cap.Pending, m.Stat.Cap.Seq)
	}
	return fmt.Sprintf("%T %+v", m, m)
}
