package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Pieces: a directory with many names below it goes to another rank bit by bit, so that nothing there stands still
// for long (docs/internals/ranks.md). The largest directories below that have few enough go first, each as a hand-over of its own,
// and the rest at the top in the end:
//
//	read ──▶ few names ──▶ ease, freeze … (precopy.go)
//	 ▲  └──▶ too many ──▶ the largest pieces are handed over ──┐
//	 └───────────────── gone, or refused ──────────────────────┘
//
// A directory whose own names are too many goes by its fragments, of which either rank may have some (fragfar.go), and
// its head last, with their names; there they take their places in it (fragunite.go). One that is not divided is, for that.
//
// Which ones are next follows from what is there each time, never from a list of before: a piece may have been moved, removed
// or refused meanwhile, and nothing waits for it then. What has gone is a bound (bounds.go), whose name moves along with
// the rest, and is at home there. A crash, or the end of who asked for it, leaves some directories here and some there, each
// with one owner.

const (
	maxPieces    = 1000 // of one attempt, beside fragments: a bound costs a line in each segment of the journal
	piecesAtOnce = 32
	maxRefused   = 64
)

// pieces is what an attempt knows of those that went before.
type pieces struct {
	out     int  // on their way
	asleep  bool // … one of the last found that the other rank is not active
	gone    int
	refused []wire.Ino
	why     errno.Code // … the last one
}

const whyPieces = "directories below go to the other rank first"

// most is how many names may be below a directory that goes at once, when nothing can go before it.
func (r *Rank) most() int { return maxExport / exportNames * r.cfg.ExportNames }

// inPieces is asked when names below x.Root were read, all or so many that no more are needed. ok: it goes as it is.
func (r *Rank) inPieces(q *request.Request, x *export) errno.Code {
	t, c := &x.tree, &x.cut
	if t.names <= r.cfg.ExportNames {
		return ok
	}
	alone := ext(q).wish != nil && ext(q).wish.unpinned || !r.env.InService(x.To) // that one takes what it has the name of, and nothing else
	if !alone && len(c.refused) < maxRefused {
		if list := r.piecesOf(x); len(list) > 0 {
			for _, p := range list {
				r.sendPiece(q, x, p)
			}
			x.fromTop()
			return q.Park(whyPieces)
		}
	}
	switch {
	case t.names <= r.most():
		return ok
	case c.why == eNOSPC:
		return eNOSPC
	case c.why != ok || !r.env.InService(x.To): // its name goes on from there, and then it can
		return eBUSY
	case alone:
		return e2BIG
	}
	return r.divideToGo(q, x)
}

// fromTop has what is below read anew: it is not what it was.
func (x *export) fromTop() {
	x.KeepDirs = false
	x.tree.unread, x.tree.names, x.tree.rounds = append(x.tree.unread[:0], x.Root), 0, 0
}

// divideToGo makes pieces of a directory that has none: its names, or very many small directories, are too much to go at once.
func (r *Rank) divideToGo(q *request.Request, x *export) errno.Code {
	d, f := x.Root.Dir(), (*cache.Dentry)(nil)
	if at := x.FragOf(); at != nil {
		d, f = at, x.Root.Primary()
	}
	if d.Header.From == 0 {
		if f == nil && len(d.Frags()) > 0 {
			return e2BIG
		}
		if later := r.frags.Split(d, f); later {
			r.env.OnNextMap(r.env.Now+1e7, q.Waker())
			return q.Park("inode numbers are being taken")
		}
		if d.Header.From == 0 {
			return e2BIG // so many names and so few hashes
		}
	}
	if t := r.subtrees.FragRow(x.Root); t != nil {
		t.MustDetach, t.MustMerge = true, false
	}
	x.fromTop()
	return q.AwaitSplit(d)
}

// pieceNode is a directory below one that is to go.
type pieceNode struct {
	in   *cache.Inode
	up   int  // where the one above it is
	n    int  // names below
	part bool // there is more below than is known
	goes bool // it, or one above it
}

// piecesOf are the largest directories below x.Root with few enough names, all of them read, that have as many together
// as may go at once; else the smallest that can go at all, if it makes a difference.
func (r *Rank) piecesOf(x *export) (out []*cache.Inode) {
	list := r.sizesOf(x)
	var fit []*pieceNode
	var large *cache.Inode
	worth, least := max(1, (x.tree.names-r.cfg.ExportNames)/maxPieces), x.tree.names/2+1
	if x.tree.names > r.most() {
		least = x.tree.names // one that has nearly all of them is divided itself, if need be
	}
	for i := 1; i < len(list); i++ {
		at := &list[i]
		switch at.goes = list[at.up].goes; {
		case at.goes || x.cut.gone >= maxPieces && !at.in.IsFrag() || slices.Contains(x.cut.refused, at.in.Ino()):
		case at.in.IsFrag() && large == nil && at.n > 0 && (at.part || at.n > r.cfg.ExportNames):
			large = at.in // it can be divided itself
		case at.part:
		case at.n > r.cfg.ExportNames && at.n < least:
			large, least = at.in, at.n
		case at.n >= worth && at.n <= r.cfg.ExportNames:
			at.goes = true
			fit = append(fit, at)
		}
	}
	slices.SortStableFunc(fit, func(a, b *pieceNode) int { return b.n - a.n })
	sum := 0
	for _, at := range fit {
		if len(out) > 0 && (sum+at.n > r.cfg.ExportNames || x.tree.names-sum <= r.cfg.ExportNames) || len(out) == piecesAtOnce {
			break
		}
		out, sum = append(out, at.in), sum+at.n
	}
	if len(out) == 0 && large != nil {
		out = append(out, large)
	}
	return out
}

// sizesOf lists the directories below x.Root, itself first and each behind the one above it.
func (r *Rank) sizesOf(x *export) []pieceNode {
	list, seen := []pieceNode{{in: x.Root}}, 0
	for i := 0; i < len(list); i++ {
		in := list[i].in
		d := in.Dir()
		if d == nil || !d.Complete() || seen > 2*maxExport || i > 0 && r.exports[in.Ino()] != nil { // that one goes by itself
			list[i].part = true
			continue
		}
		list[i].n = d.Len() - len(d.Frags())
		seen += list[i].n
		d.Ascend(func(dn *cache.Dentry) bool {
			if dn.Kind() == record.Primary && dn.Type() == record.ModeDir {
				if dn.Inode() == nil {
					list[i].part = true
				} else {
					list = append(list, pieceNode{in: dn.Inode(), up: i})
				}
			}
			return true
		})
	}
	for i := len(list) - 1; i > 0; i-- {
		up := &list[list[i].up]
		up.n += list[i].n
		up.part = up.part || list[i].part
	}
	return list
}

// sendPiece hands p over. When all that are on their way have ended, however they did, the attempt begins anew.
func (r *Rank) sendPiece(q *request.Request, x *export, p *cache.Inode) {
	ino, frag, wake, c := p.Ino(), p.IsFrag(), q.Waker(), &x.cut
	c.out++
	w := r.handOver(ino, x.To, "it is a part of "+r.replicas.Ancestors.Path(x.Root), func(e errno.Code) {
		c.out--
		switch e {
		case ok:
			if r.freezes.Pieces++; !frag {
				c.gone++
			}
		case eAGAIN:
			c.asleep = true
		default:
			c.refused, c.why = append(c.refused, ino), e
		}
		if c.out == 0 {
			wake()
		}
	})
	w.patient = ext(q).wish == nil || ext(q).wish.patient
}
