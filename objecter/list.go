package objecter

import (
	"cmp"
	"fmt"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

const (
	listFlight = 64      // PGs that one listing asks at a time
	listPage   = 1 << 16 // objects in one merged answer at most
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

// askAll asks each of pgNum PGs and merges the answers as far as all of them are complete.
func (l *listing) askAll(pgNum uint32) listAnswer {
	all := listAnswer{ObjListing: wire.ObjListing{Next: l.to}}
	for batch := range slices.Chunk(l.firstOfEachPG(pgNum), listFlight) {
		for _, a := range l.ask(batch, min(l.perPG, listPage/pgNum)) {
			if a.failed() {
				return a
			}
			all.Objects = append(all.Objects, a.Objects...)
			all.Next, all.PGNum = min(all.Next, a.Next), max(all.PGNum, a.PGNum)
		}
	}
	all.Objects = slices.DeleteFunc(all.Objects, func(o wire.ListedObject) bool { return o.Index >= all.Next })
	slices.SortFunc(all.Objects, func(a, b wire.ListedObject) int { return cmp.Compare(a.Index, b.Index) })
	// A PG that has not split yet answers for each of its future parts.
	all.Objects = slices.CompactFunc(all.Objects, func(a, b wire.ListedObject) bool { return a.Index == b.Index })
	return all
}

func (l *listing) firstOfEachPG(pgNum uint32) (indexes []uint64) {
	seen := map[uint32]bool{}
	for i := l.from; i < l.to && len(indexes) < int(pgNum); i++ {
		if pg := clustermap.PGNumOf(wire.DataObject(l.pool, l.ino, i).Name, pgNum); !seen[pg] {
			seen[pg] = true
			indexes = append(indexes, i)
		}
	}
	return indexes
}

func (l *listing) ask(indexes []uint64, perPG uint32) []listAnswer {
	answers := make([]listAnswer, len(indexes))
	var wg sync.WaitGroup
	wg.Add(len(indexes))
	for i, from := range indexes {
		a := &answers[i]
		l.o.submit(wire.DataObject(l.pool, l.ino, from), wire.ListObjects(from, l.to, perPG), l.opt, func(r Result, err error) {
			a.errno, a.err = r.Errno, err
			if !a.failed() {
				a.ObjListing, a.err = wire.DecodeListing(r.Ops, from, l.to)
			}
			wg.Done()
		})
	}
	wg.Wait()
	return answers
}
