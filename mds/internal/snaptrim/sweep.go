// Package snaptrim visits the layers of snapshots in all PGs, to count or to remove them. It stores no
// cursor, since a layer that is removed is not listed again.
package snaptrim

import (
	"fmt"
	"strconv"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

const (
	trimsPerPG = 2 // in flight; a durable write on the same OSD waits behind them
	minPGs     = 4 // visited at a time; there are more in a larger cluster
	maxPGs     = 256
)

// Sweeper runs the sweeps of rank 0.
type Sweeper struct {
	Env   *env.Env
	Store objio.Store
	Table *snaptable.Table
	Pools func() []uint32
	Grown func([]wire.SnapID) // gets the snapshots that may have inherited a layer

	pauses agenda.Agenda[func()]
	timer  timer.Timer
}

// Usage sums the old data that the layers of each snapshot hold. ids must be ascending. One sweep serves
// wire.MaxSwept of them.
func (s *Sweeper) Usage(ids []wire.SnapID, done func(bytes map[wire.SnapID]uint64, err error)) {
	s.sum(ids, func(wire.ListedLayer) bool { return true }, done)
}

// OwnUsage leaves out the layers that were kept only in doubt, which may be of anybody's files,
// and those of files that were moved to another pool.
func (s *Sweeper) OwnUsage(ids []wire.SnapID, done func(bytes map[wire.SnapID]uint64, err error)) {
	s.sum(ids, func(l wire.ListedLayer) bool {
		row := s.Table.Get(l.Snap)
		return row != nil && layers.Charges(l.Roots, row.Root)
	}, done)
}

func (s *Sweeper) sum(ids []wire.SnapID, counts func(wire.ListedLayer) bool, done func(map[wire.SnapID]uint64, error)) {
	bytes := map[wire.SnapID]uint64{}
	var measure func(ids []wire.SnapID)
	measure = func(ids []wire.SnapID) {
		if len(ids) == 0 {
			done(bytes, nil)
			return
		}
		n := min(len(ids), wire.MaxSwept)
		w := &sweep{Sweeper: s, first: wire.ListLayers(ids[:n], ""), pools: s.Pools(), bytes: bytes}
		w.visit = func(layers []wire.ListedLayer, next func()) {
			for _, l := range layers {
				if counts(l) {
					w.poolBytes[l.Snap] += l.Bytes
				}
			}
			next()
		}
		w.done = func() {
			if w.err != nil {
				done(nil, w.err)
			} else {
				measure(ids[n:])
			}
		}
		w.beginPool(1)
	}
	measure(ids)
}

// Trim removes the layers of up to wire.MaxSwept snapshots, whose ids are ascending. After each batch it
// pauses for as long as that took, which leaves the disks at least half of their time. done gets the
// snapshots with layers that the OSDs had no room to merge.
func (s *Sweeper) Trim(ids []wire.SnapID, done func(unmerged map[wire.SnapID]bool, err error)) {
	w := &sweep{Sweeper: s, first: wire.ListLayers(ids, ""), pools: s.Pools(), unmerged: map[wire.SnapID]bool{}}
	w.visit, w.done = w.trim, func() { done(w.unmerged, w.err) }
	w.beginPool(1)
}

// Run ends the pauses that are due.
func (s *Sweeper) Run() {
	for s.pauses.Next() <= s.Env.Now {
		_, resume := s.pauses.Take()
		resume()
	}
	if at := s.pauses.Next(); at != agenda.Never {
		s.Env.Timers.Set(&s.timer, at)
	}
}

// sweep goes through one pool after the other.
type sweep struct {
	*Sweeper
	first wire.ObjOp // begins the listing of a PG
	pools []uint32
	visit func(layers []wire.ListedLayer, next func())
	done  func()
	bytes map[wire.SnapID]uint64
	err   error

	unmerged map[wire.SnapID]bool

	pgNum, seen uint32   // as assumed, and as the OSDs have said
	names       []string // one in each PG that is left
	poolBytes   map[wire.SnapID]uint64
}

// beginPool finds a name in each PG, by which a listing is routed like any read.
func (w *sweep) beginPool(pgNum uint32) {
	w.pgNum, w.seen, w.poolBytes, w.names = pgNum, pgNum, map[wire.SnapID]uint64{}, make([]string, pgNum)
	tried, missing := 0, pgNum
	w.Env.Do(func(turn env.Turn) bool {
		for ; missing > 0; tried++ {
			if !turn.Next() {
				return false
			}
			name := "pg." + strconv.Itoa(tried)
			if pg := clustermap.PGNumOf(name, pgNum); w.names[pg] == "" {
				w.names[pg], missing = name, missing-1
			}
		}
		atOnce := minPGs
		if m := w.Env.OSDMap; m != nil {
			atOnce = min(max(len(m.OSDs)/2, minPGs), maxPGs)
		}
		ended := waits.Countdown(atOnce, w.endPool)
		for range atOnce {
			w.nextPG(ended)
		}
		return true
	})
}

func (w *sweep) endPool() {
	if w.seen > w.pgNum {
		w.beginPool(w.seen)
		return
	}
	for id, n := range w.poolBytes {
		w.bytes[id] += n
	}
	w.pools = w.pools[1:]
	if len(w.pools) > 0 {
		w.beginPool(1)
	} else {
		w.done()
	}
}

func (w *sweep) nextPG(ended func()) {
	if len(w.names) == 0 || w.seen > w.pgNum {
		ended()
		return
	}
	name := w.names[0]
	w.names = w.names[1:]
	w.list(wire.ObjectID{Pool: w.pools[0], Name: name}, "", func() { w.nextPG(ended) })
}

func (w *sweep) list(pg wire.ObjectID, after string, done func()) {
	op := w.first
	op.From = after
	w.Store.Do(0, pg, []wire.ObjOp{op}, func(e uint32, res []wire.ObjResult) {
		var l wire.LayerListing
		if e != 0 {
			w.err = fmt.Errorf("list the layers beside %v: errno %d", pg, e)
		} else if err := wire.Unmarshal(res[0].Data, &l); err != nil {
			w.err, l = err, wire.LayerListing{}
		}
		w.seen = max(w.seen, l.PGNum)
		for _, layer := range l.Layers {
			after = wire.LayerName(layer.Snap, layer.Object)
		}
		w.visit(l.Layers, func() {
			if l.More && w.seen == w.pgNum {
				w.list(pg, after, done)
			} else {
				done()
			}
		})
	})
}

func (w *sweep) trim(layers []wire.ListedLayer, next func()) {
	if len(layers) == 0 {
		next()
		return
	}
	batch, began := layers[:min(len(layers), trimsPerPG)], w.Env.Now
	ended := waits.Countdown(len(batch), func() {
		w.pauses.Add(w.Env.Now+min(w.Env.Now-began, 1e9), func() { w.trim(layers[len(batch):], next) })
	})
	for _, l := range batch {
		obj := wire.ObjectID{Pool: w.pools[0], Name: l.Object}
		heir := w.Table.NewestOf(l.Roots, l.Snap-1)
		op := wire.ObjOp{Kind: wire.ObjTrim, Off: uint64(l.Snap), Len: uint64(heir)}
		w.Store.Do(0, obj, []wire.ObjOp{op}, func(e uint32, _ []wire.ObjResult) {
			w.Grown([]wire.SnapID{heir})
			if e == uint32(errno.EAGAIN) {
				w.unmerged[l.Snap] = true
			} else if e != 0 {
				w.err = fmt.Errorf("trim %v: errno %d", obj, e)
			}
			ended()
		})
	}
}
