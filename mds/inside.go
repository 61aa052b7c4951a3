package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Whether something lies at or below the root of a mount (op_lookupino.go). The way up may lead over other ranks, which
// say what they have of it, as for renames (ascent.go); but nothing is held here: who asks by number hears what was so
// a moment ago.

// rise is a question to another rank about the way up.
type rise struct {
	q     *request.Request
	wake  func()
	ask   wire.Climb // ID 0: none, there is only a pause
	of    wire.Rank
	until timer.Timer // then it begins again: the answer, or who had it, may be lost
}

const risePause = 20e6 // ns, before a way is looked for again of which a part was on its way to another rank

// inside reports whether in has a name at or below directory top. The home of an inode with several names says
// nothing of where they are; its back-pointers do.
func (r *Rank) inside(q *request.Request, in *cache.Inode, top wire.Ino) (bool, errno.Code) {
	if len(in.Rec.Backs) == 0 {
		return r.leadsTo(q, in.Ino(), top)
	}
	for b := range in.Rec.AllBacks() {
		if yes, e := r.leadsTo(q, b.Dir, top); yes || e != ok {
			return yes, e
		}
	}
	return false, ok
}

// leadsTo walks up from ino, from rank to rank.
func (r *Rank) leadsTo(q *request.Request, ino, top wire.Ino) (bool, errno.Code) {
	at := r.cfg.Rank
	for pieces, sent := 0, 0; pieces < maxAscents; {
		if at != r.cfg.Rank {
			if yes, known := r.replicas.Ancestors.Within(ino, top); known {
				return yes, ok
			}
		}
		c, e := r.pieceOf(q, at, ino, top)
		if e != ok {
			return false, e
		}
		switch e := errno.Code(c.Errno); {
		case e == eXDEV && c.At != wire.NoRank && c.At != at && sent < maxHops:
			at, sent = c.At, sent+1
			continue
		case e == eAGAIN || e == eXDEV && c.At != wire.NoRank:
			ext(q).risen = nil
			return false, r.riseLater(q, &rise{}, risePause)
		case e != ok || c.Up == 0 || c.Met:
			return c.Met, ok
		}
		at, ino, pieces, sent = c.At, c.Up, pieces+1, 0
	}
	return false, ok
}

// pieceOf is what rank at has of the way up from ino; q waits for it when that is another one.
func (r *Rank) pieceOf(q *request.Request, at wire.Rank, ino, top wire.Ino) (wire.Climbed, errno.Code) {
	for _, c := range ext(q).risen {
		if c.of == at && c.Ino == ino {
			return c.Climbed, ok
		}
	}
	if at != r.cfg.Rank {
		x := &rise{ask: wire.Climb{ID: r.env.NewID(), Ino: ino, Look: top}, of: at}
		r.peers.Send(at, 0, &x.ask)
		return wire.Climbed{}, r.riseLater(q, x, askAgain)
	}
	in := r.cache.Inode(ino)
	if in == nil || in.IsStub() && in.Primary() == nil {
		c := wire.Climbed{Ino: ino, Errno: uint32(eXDEV), At: wire.NoRank}
		if m := r.subtrees.Get(ino); m != nil && m.State == record.Exported {
			c.At = m.Rank
		} else if e := q.Find(ino); e != eSTALE {
			return c, e
		} else {
			c.At = q.FoundAt(ino)
		}
		ext(q).risen = append(ext(q).risen, climb{at, c}) // the next number that is looked for takes its place in q
		return c, ok
	}
	c, next, e := r.ascend(in, top)
	if next != nil {
		return c, q.Find(next.Ino())
	}
	c.Errno = uint32(e)
	return c, ok
}

// riseLater parks q until x is answered, or over.
func (r *Rank) riseLater(q *request.Request, x *rise, waitNs int64) errno.Code {
	r.env.Timers.Set(&x.until, r.env.Now+waitNs)
	x.q, x.wake = q, q.Waker()
	r.rises = append(r.rises, x)
	return q.Park(request.WaitAncestors)
}

// risen takes an answer; false: it is to another question.
func (r *Rank) risen(m *wire.Climbed) bool {
	i := slices.IndexFunc(r.rises, func(x *rise) bool { return x.ask.ID == m.ID && m.ID != 0 })
	if i < 0 {
		return false
	}
	x := r.rises[i]
	r.env.Timers.Stop(&x.until)
	r.rises = slices.Delete(r.rises, i, i+1)
	ext(x.q).risen = append(ext(x.q).risen, climb{x.of, *m})
	x.wake()
	return true
}

// tendRises has those begin again that have waited for long.
func (r *Rank) tendRises() {
	if len(r.rises) == 0 {
		return
	}
	r.rises = slices.DeleteFunc(r.rises, func(x *rise) bool {
		if r.env.Now < x.until.At() {
			return false
		}
		ext(x.q).risen = nil
		x.wake()
		return true
	})
	r.settle()
}
