package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// No directory may come to lie below itself. Within a rank a walk up decides, in the step that moves it
// (op_rename.go). When the way from where it goes up to the root leads over other ranks, each of them sees its
// piece of it: the survey asks one after the other, and the pact holds all names on the way while it is decided.
// Two renames that would make a loop together each need a name that the other one moves.

const maxAscents = 1024 // pieces of a way: no path that can be said is as long

// climb is what a rank has said of the way up.
type climb struct {
	of wire.Rank
	wire.Climbed
}

// ascend walks up from in: to the root, or to a directory whose name is another rank's. eAGAIN: that is not
// decided; next, if not nil, is a directory above of which only the contents are known as yet.
func (r *Rank) ascend(in *cache.Inode, look wire.Ino) (c wire.Climbed, next *cache.Inode, e errno.Code) {
	for ; in != nil && !in.IsSystem(); in = in.Parent() {
		if in.Ino() == look {
			c.Met = true
			return c, nil, ok
		}
		if in.IsStub() && in.Primary() == nil {
			return c, in, ok
		}
		if m := r.subtrees.Get(in.Ino()); m != nil {
			switch m.State {
			case record.Importing:
				return c, nil, eAGAIN
			case record.Imported:
				c.Up, c.At = m.Parent, m.Rank
				return c, nil, ok
			}
		}
	}
	return c, nil, ok
}

// leaves reports whether the way from in to the root, which must not have what lies in beside, leads over another rank; q waits while
// that is not known. Up to a directory of ours that both lie below a walk decides, and nothing above that can lie in one of them.
func (r *Rank) leaves(q *request.Request, in, beside *cache.Inode) (bool, errno.Code) {
	if r.subtrees.Len() == 0 {
		return false, ok
	}
	c, next, e := r.ascend(in, 0)
	if next != nil {
		return false, q.Find(next.Ino())
	}
	return e != ok || c.Up != 0 && r.topOf(in) != r.topOf(beside), ok
}

// topOf is the highest directory above in, or in itself, that is known to be ours.
func (r *Rank) topOf(in *cache.Inode) *cache.Inode {
	for !in.IsStub() && r.subtrees.Get(in.Ino()) == nil && in.Parent() != nil {
		in = in.Parent()
	}
	return in
}

// way finds the way from a directory to the root and makes it part of the pact; look must not be on it.
func (r *Rank) way(q *request.Request, w *draft, from wire.NameAt, look wire.Ino) errno.Code {
	at, ino := from.At, from.Dir
	for pieces, sent := 0, 0; pieces < maxAscents; {
		c, e := r.climbed(q, w.p, at, ino, look)
		told := ino != from.Dir || ino == w.p.part.Ino // by another rank, and perhaps it is so no more
		switch {
		case e == parked:
			return parked
		case e != ok && told:
			return r.beginAgain(q, w.p, true)
		case e != ok:
			return e
		case errno.Code(c.Errno) == eXDEV && c.At != wire.NoRank && c.At != at:
			if sent++; sent > maxHops { // each says that another one has it
				return r.beginAgain(q, w.p, true)
			}
			at = c.At
			continue
		case errno.Code(c.Errno) == eAGAIN, c.Errno != 0 && told:
			return r.beginAgain(q, w.p, true)
		case c.Errno != 0: // who has it, or should, says so with its name held
			w.verdict(errno.Code(c.Errno) != eXDEV, errno.Code(c.Errno))
			w.verdict(true, eSTALE)
			return ok
		case c.Met:
			w.verdict(true, eINVAL)
			return ok
		}
		m := w.of(at)
		m.Ascents = append(m.Ascents, wire.Ascent{From: ino, Up: c.Up, Look: look})
		if c.Up == 0 {
			return ok
		}
		at, ino = c.At, c.Up
		pieces, sent = pieces+1, 0
	}
	return eXDEV
}

// climbed is how far rank at has the way up from ino; q waits for it when that is another one.
func (r *Rank) climbed(q *request.Request, p *pact, at wire.Rank, ino, look wire.Ino) (c wire.Climbed, e errno.Code) {
	for _, c := range p.climbs {
		if c.of == at && c.Ino == ino && c.Look == look {
			return c.Climbed, ok
		}
	}
	if at == r.cfg.Rank {
		in, e := q.Inode(ino)
		if e == eXDEV || e == redirected {
			c = wire.Climbed{Ino: ino, Look: look, Errno: uint32(eXDEV), At: q.Remote.Rank}
			p.climbs = append(p.climbs, climb{at, c}) // the next number that is looked for takes its place in q
			return c, ok
		}
		if e != ok {
			return c, e
		}
		q.UnpinLast()
		c, next, e := r.ascend(in, look)
		if next != nil {
			return c, q.Find(next.Ino())
		}
		c.Errno = uint32(e)
		return c, ok
	}
	p.ask = &wire.Climb{ID: r.env.NewID(), Ino: ino, Look: look}
	p.askOf = at
	r.env.Timers.Set(&p.retry, r.env.Now+askAgain)
	r.peers.Send(at, 0, p.ask)
	return c, q.Park(whyAllies)
}

// onClimb answers another rank.
func (r *Rank) onClimb(from wire.Rank, m *wire.Climb) {
	say := func(c wire.Climbed) {
		c.ID, c.Ino, c.Look = m.ID, m.Ino, m.Look
		r.peers.Send(from, r.log.End(), &c)
	}
	r.locator.Locate(m.Ino, func(p subtree.Place) {
		switch {
		case p.Undecided != nil:
			say(wire.Climbed{Errno: uint32(eAGAIN)})
		case p.Inode == nil:
			say(wire.Climbed{Errno: uint32(eXDEV), At: p.Rank})
		case !p.Inode.IsDir():
			say(wire.Climbed{Errno: uint32(eNOTDIR)})
		default:
			r.climbOn(p.Inode, m.Look, say)
		}
	})
}

func (r *Rank) climbOn(in *cache.Inode, look wire.Ino, say func(wire.Climbed)) {
	c, next, e := r.ascend(in, look)
	if next == nil {
		c.Errno = uint32(e)
		say(c)
		return
	}
	r.locator.Locate(next.Ino(), func(p subtree.Place) {
		if p.Inode == nil || in.Dropped() {
			say(wire.Climbed{Errno: uint32(eAGAIN)})
			return
		}
		r.climbOn(in, look, say)
	})
}

func (r *Rank) onClimbed(m *wire.Climbed) {
	if r.risen(m) {
		return
	}
	i := slices.IndexFunc(r.pacts, func(p *pact) bool { return p.alive() && p.ask != nil && p.ask.ID == m.ID })
	if i < 0 {
		return
	}
	p := r.pacts[i]
	p.ask, p.climbs = nil, append(p.climbs, climb{p.askOf, *m})
	p.q.Requeue()
}

// planAscents names the locks of the names on our pieces of the way. While these are held, no directory there but
// the lowest can leave the cache; if that one does, checkAscents has it done again. eAGAIN: the way is another one by now.
func (r *Rank) planAscents(q *request.Request, p *part) errno.Code {
	for _, a := range p.ascents {
		if e := r.planAscent(q, a.From); e == parked {
			return parked
		} else if e != ok { // what was above may have moved, or be no more: that is nothing that who asked needs to know
			return eAGAIN
		}
	}
	return ok
}

func (r *Rank) planAscent(q *request.Request, from wire.Ino) errno.Code {
	in, e := q.Inode(from)
	if e != ok {
		return e
	}
	q.UnpinLast() // there may be many
	for ; in != nil && !in.IsSystem() && in != r.root; in = in.Parent() {
		if in.IsStub() && in.Primary() == nil {
			return q.Find(in.Ino())
		}
		if in.Frozen {
			return eAGAIN
		}
		q.Locks.Rd(&in.Primary().Lock[0])
	}
	return ok
}

// checkAscents sees whether the ways are still as the survey had them.
func (r *Rank) checkAscents(p *part) errno.Code {
	for _, a := range p.ascents {
		in := r.cache.Inode(a.From)
		if in == nil {
			return eAGAIN
		}
		if c, next, e := r.ascend(in, a.Look); e != ok || next != nil || c.Met || c.Up != a.Up {
			return eAGAIN
		}
	}
	return ok
}

// maxHops is how many redirects a query follows before it pauses.
const maxHops = 4
