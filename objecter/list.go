package objecter

import (
	"cmp"
	"fmt"
	"iter"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

const (
	listFlight = 64      // PGs that one listing asks at a time
	listPage   = 1 << 16 // objects in one merged answer at most, or twice the PGs if that is more
)

// listing executes wire.ObjList for a whole pool. Each PG is asked through the first object of the
// range that maps to it, so the requests are routed, fenced and resent like any read. They number
// no more than the PGs of the pool and no more than the objects of the range.
type listing struct {
	o        *Objecter
	pool     uint32
	ino      wire.Ino
	from, to uint64
	perPG    uint32
	opt      Options
}

// listAnswer is the outcome of a listing, of one PG or of all.
type listAnswer struct {
	wire.ObjListing
	errno uint32
	err   error
}

func (a *listAnswer) failed() bool { return a.errno != 0 || a.err != nil }

// list answers one ObjList step. An OSD that does not know the step makes it fail with EINVAL.
func (o *Objecter) list(obj wire.ObjectID, op wire.ObjOp, opt Options) (Result, error) {
	ino, _, ok := wire.ParseDataObject(obj.Name)
	if !ok {
		return Result{}, fmt.Errorf("objecter: list %v: not a data object", obj)
	}
	l := listing{o: o, pool: obj.Pool, ino: ino, from: op.Off, to: op.Off + op.Len, perPG: op.Max, opt: opt}
	o.mu.Lock()
	pgNum := max(o.m.Pools[obj.Pool].PGNum, 1)
	o.mu.Unlock()
	for {
		a := l.askAll(pgNum)
		if a.failed() {
			return Result{Errno: a.errno}, a.err
		}
		if a.PGNum <= pgNum {
			return Result{Ops: a.Results()}, nil
		}
		pgNum = a.PGNum // the pool was split, and the new PGs were not asked
	}
}

// askAll asks each of pgNum PGs once, and merges the answers as far as all of them are complete. The merged
// answer has room for two objects of each PG, so a full answer has cost fewer requests than it has objects.
func (l *listing) askAll(pgNum uint32) listAnswer {
	all := listAnswer{ObjListing: wire.ObjListing{Next: l.to}}
	page := max(listPage, 2*int(pgNum))
	answers, inFlight := make(chan listAnswer, listFlight), 0
	for first := range l.firstOfEachPG(pgNum) {
		if inFlight == listFlight {
			all.merge(<-answers, page)
			inFlight--
		}
		if all.failed() || first >= all.Next {
			break
		}
		l.ask(first, all.Next, answers)
		inFlight++
	}
	for range inFlight {
		all.merge(<-answers, page)
	}
	all.trim(page)
	return all
}

// merge adds the answer of one PG. The first failure stays.
func (a *listAnswer) merge(ofPG listAnswer, page int) {
	switch {
	case a.failed():
	case ofPG.failed():
		*a = ofPG
	default:
		a.Objects = append(a.Objects, ofPG.Objects...)
		a.Next, a.PGNum = min(a.Next, ofPG.Next), max(a.PGNum, ofPG.PGNum)
		if len(a.Objects) > 2*page {
			a.trim(page)
		}
	}
}

// trim sorts the objects, and ends the listing after at most page of them.
func (a *listAnswer) trim(page int) {
	a.Objects = slices.DeleteFunc(a.Objects, func(o wire.ListedObject) bool { return o.Index >= a.Next })
	slices.SortFunc(a.Objects, func(x, y wire.ListedObject) int { return cmp.Compare(x.Index, y.Index) })
	// A PG that has not split yet answers for each of its future parts.
	a.Objects = slices.CompactFunc(a.Objects, func(x, y wire.ListedObject) bool { return x.Index == y.Index })
	if len(a.Objects) > page {
		a.Objects, a.Next = a.Objects[:page], a.Objects[page].Index
	}
}

// firstOfEachPG yields the lowest index of the range in each PG, in ascending order.
func (l *listing) firstOfEachPG(pgNum uint32) iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		seen := map[uint32]bool{}
		for i := l.from; i < l.to && len(seen) < int(pgNum); i++ {
			pg := clustermap.PGNumOf(wire.DataObject(l.pool, l.ino, i).Name, pgNum)
			if !seen[pg] && !yield(i) {
				return
			}
			seen[pg] = true
		}
	}
}

// ask lists the PG of the object at from. The channel must have room for the answer.
func (l *listing) ask(from, to uint64, answers chan<- listAnswer) {
	l.o.submit(wire.DataObject(l.pool, l.ino, from), wire.ListObjects(from, to, l.perPG), l.opt, func(r Result, err error) {
		a := listAnswer{errno: r.Errno, err: err}
		if !a.failed() {
			a.ObjListing, a.err = wire.DecodeListing(r.Ops, from, to)
		}
		answers <- a
	})
}
