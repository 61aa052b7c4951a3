package mdsim

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Asynchronous directory operations, by the rules of client/internal/delegation. This client never returns a
// delegation by itself and goes on using one while it is being revoked,
// so the ranks' recalls see more races.

// delegatedClass leaves one client alone most of the time.
var delegatedClass = class{"delegated", func(w *World) {
	w.async, w.pace = true, 2*ms
	w.mix[doMkdir], w.mix[doForget], w.mix[doSums] = 14, 6, 8
	if w.opt.Seed%2 == 0 { // else most of the time goes by in failovers
		w.killJournal, w.killPeer, w.killSend, w.calm = 0, 0, 0, 3*second
	}
}}

// asyncLinks reports whether the run has them. The others keep more files under their delegations.
func (w *World) asyncLinks() bool { return w.opt.Seed%3 == 1 }

// inoRange is a session's delegated inode numbers.
type inoRange struct {
	next, end wire.Ino
	asking    bool
}

// standBack makes all clients but the first act rarely, and forget what they have seen.
func (c *client) standBack() (pause int64) {
	if w := c.w; w.async && c.num > 1 {
		for i := len(c.all) - 1; i > 0; i-- {
			if i < len(c.all) && w.dice(0.9) {
				c.forget(c.all[i])
			}
		}
		return w.between(0, 20*w.pace)
	}
	return 0
}

// startBurst lists a directory, asks for its delegation, and then makes many changes there.
func (p *proc) startBurst(dir wire.Ino) {
	c := p.c
	p.wait(func(k func(*record)) { c.list(dir, k) }, func(*record) {
		p.wait(func(k func(*record)) { c.stat(dir, k) }, func(*record) {
			c.askDelegation(c.node(dir), func() { p.burst(dir, dir, 4+c.w.rng.IntN(20)) })
		})
	})
}

// burst chooses changes that the cache expects to succeed, in dir or in new directories below it.
func (p *proc) burst(dir, previous wire.Ino, left int) {
	c, w := p.c, p.c.w
	if left == 0 || w.healed || c.nodes[dir] == nil || c.nodes[previous] == nil {
		p.rest()
		return
	}
	n := w.anyName()
	ino, _ := c.nodes[dir].mayName(n)
	p.wait(func(k func(*record)) {
		switch choice := w.rng.IntN(8); {
		case ino == 0 && choice < 3:
			c.make(wire.OpMkdir, dir, n, true, k)
		case ino == 0:
			c.make(wire.OpCreate, dir, n, w.dice(0.5), k)
		case choice == 0:
			c.stat(ino, k)
		case choice < 3:
			c.chmod(ino, 0o600+uint32(w.rng.IntN(64)), k)
		case c.isDir(ino) && choice < 5:
			c.remove(wire.OpRmdir, dir, n, k)
		case c.isDir(ino):
			c.lookup(dir, n, k)
		case choice == 3 && w.asyncLinks():
			c.linkTo(ino, []wire.Ino{dir, previous}[w.rng.IntN(2)], w.fileName(), k)
		case choice < 6:
			c.rename(dir, n, []wire.Ino{dir, previous}[w.rng.IntN(2)], w.fileName(), 0, k)
		default:
			c.remove(wire.OpUnlink, dir, n, k)
		}
	}, func(r *record) {
		if r.op == wire.OpMkdir && r.got != 0 && w.dice(0.3) {
			dir, previous = r.got, dir
		}
		w.after(w.between(0, 400_000), func() { c.do(func() { p.burst(dir, previous, left-1) }) })
	})
}

func (c *client) askDelegation(dir *node, then func()) {
	s, r := dir.at, &wire.Request{Op: wire.OpDelegate, Ino: dir.ino}
	if s.inos.asking || len(dir.dirState().parts) > 0 {
		then()
		return
	}
	s.inos.asking = true
	if s.inos.next == s.inos.end {
		r.Max = 16
	}
	var cl *call
	cl = c.start(r, nil, func(m *wire.Reply) {
		s.inos.asking = false
		if m != nil && m.Delegation != nil {
			if d := m.Delegation; d.Inos > 0 && cl.s == s {
				s.inos.next, s.inos.end = d.FirstIno, d.FirstIno+wire.Ino(d.Inos)
			} else if d.Inos > 0 { // redirected: it replaces that rank's numbers
				cl.s.inos.next = cl.s.inos.end
			}
			c.node(r.Ino).layout = m.Delegation.Layout
		}
		then()
	})
}

func (c *client) holdsDelegation(dir *node) bool {
	return dir != nil && dir.isDir() && dir.at.state == sessOpen && dir.mayAttr(statMask) && dir.attr.Nlink > 0 &&
		dir.cap.issued.Has(caps.FileShared|caps.FileExcl) && dir.at.inos.next != dir.at.inos.end
}

// covered returns what a name of a delegated directory leads to, if the delegation covers it.
func (c *client) covered(dir *node, name string) (in *node, ok bool) {
	ino, known := dir.mayName(name)
	in = c.nodes[ino]
	if !known || ino == 0 {
		return nil, known
	}
	return in, in != nil && in.embedded && in.at == dir.at && in.mayAttr(wire.MaskAuth|wire.MaskLink)
}

// predict returns the directory, the new directory, the inode and the replaced inode of a request
// that is sure to succeed.
func (c *client) predict(r *wire.Request) (p [4]*node, ok bool) {
	dir, name := c.nodes[r.Ino], r.Name
	if r.Op == wire.OpSetattr && dir != nil {
		dir, name = c.nodes[dir.parent], dir.name
	}
	if !c.w.async || !r.Op.Mutates() || r.Op == wire.OpSetxattr || r.Op == wire.OpLink && !c.w.asyncLinks() || !c.holdsDelegation(dir) {
		return p, false
	}
	in, ok := c.covered(dir, name)
	p = [4]*node{dir, nil, in}
	switch {
	case r.Op == wire.OpLink:
		if p[2] = c.nodes[r.Other]; !ok || in != nil || p[2] == nil {
			return p, false
		}
		if p[1] = c.nodes[p[2].parent]; !c.holdsDelegation(p[1]) || p[1].at != dir.at {
			return p, false
		}
		in, ok = c.covered(p[1], p[2].name)
		return p, ok && in == p[2] && !in.isDir() && in.attr.Nlink == 1
	case !ok || r.Op == wire.OpCreate || r.Op == wire.OpMkdir || in == nil:
		return p, ok && (in == nil) == (r.Op == wire.OpCreate || r.Op == wire.OpMkdir)
	case r.Op == wire.OpSetattr:
		return p, in.ino == r.Ino
	case r.Op == wire.OpRmdir:
		return p, in.isDir() && in.mayAttr(statMask) && in.attr.Size == 0 && !c.changing(in.ino, "")
	case r.Op == wire.OpUnlink || in.isDir():
		return p, !in.isDir()
	}
	if p[1] = c.nodes[r.NewDir]; !c.holdsDelegation(p[1]) || p[1].at != dir.at || r.RenameFlags == wire.RenameExchange {
		return p, false
	}
	p[3], ok = c.covered(p[1], r.NewName)
	return p, ok && (p[3] == nil || r.RenameFlags == 0 && p[3] != in && !p[3].isDir())
}

// tryAsync completes a request at once, if it can.
func (c *client) tryAsync(r *wire.Request, rec *record) bool {
	p, ok := c.predict(r)
	if !ok {
		return false
	}
	dir, in, s := p[0], p[2], p[0].at
	m := &wire.Reply{Early: true}
	r.Flags = wire.ReqAsync
	if in == nil {
		r.GivenIno = s.inos.next
		s.inos.next++
		m.Target = &wire.InodeStat{Ino: r.GivenIno, Valid: wire.MaskAll, Embedded: true,
			Attr: wire.Attr{Mode: 0o040000 | r.Mode, UID: r.UID, Nlink: 2}}
		if r.Op == wire.OpCreate {
			r.Layout, m.Target.Attr.Mode, m.Target.Attr.Nlink = new(dir.layout), 0o100000|r.Mode, 1
		}
		m.Target.Cap, rec.got = new(r.ImpliedCap()), r.GivenIno
	} else if r.Op == wire.OpLink {
		m.Target, rec.got = &wire.InodeStat{Ino: in.ino}, in.ino
	}
	cl := &call{s: s, ino: r.Ino, req: r, rec: rec, moves: c.moves, over: true}
	s.lastTid++
	s.turns++
	r.Tid, r.Oldest = s.lastTid, min(s.oldest(), s.lastTid)
	s.kept = append(s.kept, &kept{tid: r.Tid, call: cl, early: true, turn: s.turns})
	c.w.say("c%d -> rank %d: %x async %v %v/%s %v/%s", c.num, s.num, uint64(r.Tid), r.Op, r.Ino, r.Name, r.NewDir, r.NewName)
	s.send(r.Tid, r)
	c.applyReply(cl, m)
	if in == nil {
		p[2] = c.nodes[r.GivenIno]
		p[2].layout = dir.layout
	}
	c.applyPrediction(r, p)
	c.moves++
	cl.await(p[:]...)
	for _, in := range cl.awaits {
		in.moved = c.moves
	}
	rec.ret, rec.until = c.w.tick(), c.w.now
	c.w.res.Async++
	c.showToOthers(p[2].ino)
	return true
}

// showToOthers has each other client stat a changed inode, if its cache would answer. None should, and
// by chance one would seldom ask before the rank's revoke has arrived.
func (c *client) showToOthers(ino wire.Ino) {
	for _, other := range c.w.clients {
		if in := other.nodes[ino]; other != c && in != nil && in.mayAttr(statMask) {
			other.do(func() { other.stat(ino, func(*record) {}) })
		}
	}
}

func (c *client) applyPrediction(r *wire.Request, p [4]*node) {
	count := func(dir, entry *node, n int) {
		dir.attr.Size += uint64(n)
		if entry.isDir() {
			dir.attr.Nlink += uint32(n)
		}
		dir.fresh |= wire.MaskFile
	}
	switch dir, in := p[0], p[2]; r.Op {
	case wire.OpSetattr:
		in.attr.Mode, _, _ = r.OwnerAndMode(in.attr.Mode, 0, 0)
	case wire.OpCreate, wire.OpMkdir:
		count(dir, in, +1)
	case wire.OpLink:
		count(dir, in, +1)
		in.attr.Nlink, in.embedded = 2, false
	case wire.OpUnlink, wire.OpRmdir:
		count(dir, in, -1)
		in.attr.Nlink = 0
	case wire.OpRename:
		count(dir, in, -1)
		count(p[1], in, +1)
		if p[3] != nil {
			count(p[1], p[3], -1)
			p[3].attr.Nlink = 0
		}
	}
}

// await notes that the cache shows a change of these inodes which the rank has yet to make.
func (cl *call) await(changed ...*node) {
	for _, in := range changed {
		if in != nil {
			cl.awaits = append(cl.awaits, in)
			in.unanswered++
		}
	}
}

// answered notes that the rank has run the call.
func (cl *call) answered() {
	for _, in := range cl.awaits {
		in.unanswered--
	}
	cl.awaits = nil
}

// hideOutdated removes what unanswered requests have changed from a message.
func (in *node) hideOutdated(st *wire.InodeStat) {
	if in.unanswered > 0 {
		st.Valid, st.Embedded = 0, st.Embedded && (in.embedded || in.attr.Nlink < 2)
	}
}

// outrunsAsync reports whether another rank might look for an inode before its create has arrived.
func (c *client) outrunsAsync(r *wire.Request) bool {
	for _, ino := range []wire.Ino{r.Ino, r.NewDir, r.Other} {
		if in := c.nodes[ino]; in != nil && in.unanswered > 0 && (r.Op == wire.OpRename || r.Op == wire.OpLink) {
			return true
		}
	}
	return false
}
