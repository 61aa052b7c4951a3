package osdsim

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// With Options.Late, the settled cluster is switched off. One disk comes back as it was during the faults,
// and the other members of one of its PGs boot late, so that PG goes on with the older copy (R13). An
// operator then does what health says. Nothing that was acknowledged before may be lost.

const (
	forkPrefix = "fork"
	forkWrites = 150 // more than a log keeps
)

// outage is the state of that scenario.
type outage struct {
	w     *World
	older *node
	image *osd.MemStore
	// imageStored is the count of the older disk's transactions when its image was taken.
	imageStored uint64
	// forked are the PGs whose members all lack committed entries. What they commit is to be given up.
	forked map[wire.PGID]bool
}

// reportsProgress reports whether the monitors hear how far the disks have come, so that they notice the older
// one (R15). The other runs stand for an image of the last second, or for monitors that are older too.
func (w *World) reportsProgress() bool { return w.opt.Late && w.opt.Seed%3 == 2 }

// progress is the position that the OSD reports to the monitors.
func (n *node) progress() uint64 {
	if !n.w.reportsProgress() {
		return 0
	}
	return n.stored + 1
}

// planOutage draws the disk, and when its image is taken.
func (w *World) planOutage() {
	o := &w.outage
	o.w = w
	o.forked = map[wire.PGID]bool{}
	w.after(second, func() { // before other faults have harmed as many OSDs as the code can spare
		pgs := w.mon.M.PGIDs()
		inSync := w.mon.M.PGs[pgs[len(pgs)-1]].InSync
		if n := w.nodes[inSync[w.fate.IntN(len(inSync))].ID]; w.coded.mayHarm(n) {
			w.after(w.fate.Int64N(w.faultTime-second), func() {
				o.older = n
				o.image = n.store.Image()
				o.imageStored = n.stored
			})
		}
	})
}

func (o *outage) play() {
	w := o.w
	if o.older == nil || o.older.store.UUID() != o.image.UUID() {
		return
	}
	w.runUntil("the members have not stored what is committed", 30*second, o.allStored)
	target, late := o.chooseLate()
	if w.err != nil || len(late) == 0 {
		return
	}
	if w.reportsProgress() {
		w.runFor(w.stats + 2*second)
	}
	w.powerCut()
	w.forget(o.older, o.image)
	o.older.stored = o.imageStored
	for _, n := range w.nodes {
		if !slices.Contains(late, n) {
			n.start()
		}
	}
	o.serveWithout(target)
	for _, n := range late {
		n.start()
		w.runFor(w.fate.Int64N(3 * second))
	}
	w.runUntil("R13: a PG goes on with an older copy, or stays unconfirmed", 60*second, o.followHealth)
	w.settle()
}

// allStored reports whether every member knows on its disk which entries are committed.
func (o *outage) allStored() bool {
	w := o.w
	for pg, cfg := range w.mon.M.PGs {
		lags := func(n *node) bool { return n.store.Pending() > 0 || n.store.Log(pg).Committed != n.lastOf(pg) }
		if slices.ContainsFunc(w.membersOf(cfg), lags) {
			return false
		}
	}
	return true
}

// chooseLate returns a PG of the older disk, the coded pool's if it has one, and its other members.
func (o *outage) chooseLate() (target wire.PGID, late []*node) {
	m := o.w.mon.M
	for _, pg := range m.PGIDs() {
		if members := o.w.membersOf(m.PGs[pg]); slices.Contains(members, o.older) {
			target = pg
			late = slices.DeleteFunc(members, func(n *node) bool { return n == o.older })
		}
	}
	return target, late
}

// serveWithout lets the running OSDs work. If the target goes on with the older copy, a client removes
// its coded objects, and writes until its log has been trimmed.
func (o *outage) serveWithout(target wire.PGID) {
	w := o.w
	w.runFor(w.set.Cold + w.set.OSDSilence + w.set.DropGrace + w.between(second, 20*second))
	if !o.forked[target] || w.fate.IntN(4) == 0 {
		return
	}
	c := w.addClient(97)
	c.stop = true
	c.pool = target.Pool
	var write func(left int)
	write = func(left int) {
		name, step := o.nextChange(target, left)
		if left > 0 {
			c.tid++
			c.submit(&clientOp{tid: c.tid, first: c.m.Epoch, rec: &record{client: c.num, kind: kWrite, obj: name},
				ops: []wire.ObjOp{step}, result: func(*wire.OSDReply) {
					if w.reportsProgress() {
						w.fail("R15: pg %v serves from a disk that the monitors know to be older", target)
					}
					write(left - 1)
				}})
		}
	}
	write(forkWrites)
	w.runFor(8 * second)
	c.dead = true
	w.runFor(2 * second) // until its last message has arrived
}

func (o *outage) nextChange(target wire.PGID, left int) (string, wire.ObjOp) {
	inTarget := func(name string) bool { return o.w.mon.M.PGOf(wire.ObjectID{Pool: target.Pool, Name: name}) == target }
	if p, i := o.w.coded, forkWrites-left; p != nil && p.id == target.Pool && i < len(p.writers) && inTarget(p.writers[i].name) {
		return p.writers[i].name, wire.ObjOp{Kind: wire.ObjRemove}
	}
	i := 0
	for !inTarget(fmt.Sprint(forkPrefix, i)) {
		i++
	}
	return fmt.Sprint(forkPrefix, i), wire.ObjOp{Kind: wire.ObjWriteFull, Data: []byte("unwanted")}
}

// followHealth revives each outdated PG from the newest copy, and reports whether all PGs are confirmed.
func (o *outage) followHealth() bool {
	w, done := o.w, true
	for _, pg := range w.mon.M.PGIDs() {
		cfg := w.mon.M.PGs[pg]
		awaited := w.mon.M.Awaited(cfg)
		done = done && len(awaited) == 0 && !o.forked[pg]
		newer := o.newerOn(pg, cfg)
		unheard := func(f clustermap.Former) bool { return !slices.Contains(newer, f.Member.ID) }
		if len(newer) == 0 || slices.ContainsFunc(awaited, unheard) {
			continue
		}
		if !o.forked[pg] {
			w.fail("R13: pg %v is reported as outdated, and its members lack nothing", pg)
		}
		delete(o.forked, pg)
		w.res.Outdated++
		heir := clustermap.Member{ID: newer[0], UUID: w.nodes[newer[0]].store.UUID()}
		w.mon.revive(&mon.PGRevive{PG: pg, Interval: cfg.Interval, Heir: heir, Checked: w.mon.M.Epoch, Salvaged: true})
	}
	return done
}

func (o *outage) newerOn(pg wire.PGID, cfg clustermap.PGConfig) []wire.OSDID {
	if cfg.Primary == wire.NoOSD {
		return nil
	}
	n := o.w.nodes[cfg.Primary]
	for _, s := range n.core.Query(n.clock()) {
		if s.PG == pg.String() && s.Interval == cfg.Interval {
			return s.NewerOn
		}
	}
	return nil
}

// mapChanged notes the PGs that are left with the older disk alone, if that lacks something.
func (o *outage) mapChanged(m *clustermap.OSDMap) {
	if o.older == nil || !o.older.forgot {
		return
	}
	w, store := o.w, o.older.store
	for _, pg := range m.PGIDs() {
		alone := slices.Equal(w.membersOf(m.PGs[pg]), []*node{o.older})
		whole := osd.Whole(store, w.keptAs(store, pg))
		if alone && !o.forked[pg] && (!w.hasCommitted(o.older, pg) || !whole) {
			w.log("pg %v goes on with an older copy", pg)
			o.forked[pg] = true
		}
	}
}

// revive applies the operator's choice among the copies of a PG, and reopens it.
func (m *Mon) revive(c *mon.PGRevive) {
	m.reviving = true
	m.now(c)
	m.reviving = false
	m.now(&mon.PGsReopen{UpTo: m.M.Epoch})
}
