package osd

import (
	"encoding/binary"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// A split. When a pool's pg_num grows, the monitors give each PG that divides, and in the same
// change each PG that comes out of it, the next interval, with the S that the old PG had. A new PG
// is the old one under another number, from which the other objects were removed: it has the
// whole log, the whole dedup table, the lease that was given. So what is promised of a PG over a
// change of interval is promised over a split, and kept by the same steps: logs are reconciled,
// the primary waits the old lease out, what was not committed is committed or cut.
//
// Every OSD divides what it has by itself, before it does anything else under the map that says
// so, one store transaction for each PG: members, learners, and who has left the PG long ago,
// those that were away when they come back. pgNumKey says how far a PG's state is divided.
//
// Entries of the log about objects of another part stay: the chain of versions is what logs are
// compared by (R3), and their answers may be asked for. They do nothing any more: who follows
// one, in a cut or as a learner, asks for a copy of its object, and that is absent.

// pgNumKey names the value that holds the pg_num for which a PG's state was made or divided.
const pgNumKey = "pg_num"

func pgNumKV(n uint32) wire.KV {
	return wire.KV{Key: pgNumKey, Val: binary.BigEndian.AppendUint32(nil, n)}
}

// DividedFor is the pg_num for which the store's state of a PG is divided; 0: it says nothing.
func DividedFor(st Store, id wire.PGID) uint32 {
	for _, kv := range st.Meta(id, pgNumKey) {
		if n, ok := PGNumIn(kv); ok {
			return n
		}
	}
	return 0
}

// PGNumIn reads that record; false: kv is another one.
func PGNumIn(kv wire.KV) (uint32, bool) {
	if kv.Key != pgNumKey || len(kv.Val) != 4 {
		return 0, false
	}
	return binary.BigEndian.Uint32(kv.Val), true
}

// Place is where an object of a pool belongs while it has n PGs.
func Place(pool uint32, name string, n uint32) wire.PGID {
	return wire.PGID{Pool: pool, Num: clustermap.PGNumOf(name, n)}
}

// splitAll divides every PG that is not divided as the map says. False: the store has failed.
func (o *OSD) splitAll() bool {
	for _, p := range slices.Clone(o.order) {
		n := o.env.Map.Pools[p.id.Pool].PGNum
		if n == p.pgNum || n == 0 {
			continue
		}
		if p.pgNum == 0 { // a salvage has lost the value
			p.pgNum = n
			p.log.SubmitMeta(pgNumKV(n))
			continue
		}
		must.Holdf(n > p.pgNum, "%v: pg_num is %d, and its state is divided for %d", p, n, p.pgNum)
		if !p.split(n) {
			return false
		}
	}
	return true
}

// split divides the PG's state for a pool of n PGs.
func (p *pg) split(n uint32) bool {
	o := p.o
	d := &Split{PG: p.id, Into: clustermap.SplitInto(p.id, p.pgNum, n), Meta: []wire.KV{pgNumKV(n)},
		Of: func(name string) wire.PGID { return Place(p.id.Pool, name, n) }}
	if o.env.Map.DeferSplits {
		d.DeferFor = n
	}
	p.pgNum = n
	if len(d.Into) == 0 { // others of the pool divide
		if p.numStored {
			p.log.Submit(&pglog.Txn{Meta: d.Meta})
		}
		return true
	}
	return o.rules.divide(p, d)
}

// divideAtomically has the store divide p in one transaction.
func (p *pg) divideAtomically(d *Split) bool {
	if o := p.o; p.numStored {
		if err := o.store.Split(d); err != nil {
			o.cfg.Stored(p.id, 0, err)
			return false
		}
	}
	p.divideInMemory(d)
	return true
}

func (p *pg) divideInMemory(d *Split) {
	o := p.o
	o.env.Stats.Splits++
	for _, id := range d.Into {
		must.Holdf(o.pgs[id] == nil, "osd.%d: pg %v divides, and pg %v is there already", o.cfg.ID, p.id, id)
		o.get(id).bornOf(p, d.Of)
	}
	p.disown(d.Of)
}

// bornOf makes c, in memory, the part of p that the store has made of it: p as it was, of which
// it adopts the next interval.
func (c *pg) bornOf(p *pg, of func(string) wire.PGID) {
	c.pgNum, c.numStored = p.pgNum, p.numStored
	c.log.Inherit(p.log)
	c.disown(of)
	c.set.Inherit(p.set)
	c.learner.Inherit(p.learner)
	c.standing.Inherit(p.standing)
	c.leases.Inherit(p.leases)
	c.repairs.Inherit(p.repairs)
	c.scrubs.Inherit(p.scrubs)
}

// disown leaves who waits for an entry to the part that has its object. Transactions that were
// kept to be sent again go: the new interval sends copies of objects where one is needed, and
// what they refer to would have several owners.
func (p *pg) disown(of func(string) wire.PGID) {
	for _, e := range p.log.Entries() {
		e.DropMuts()
		if of(e.Object) != p.id {
			e.Waiters = nil
		}
	}
}
