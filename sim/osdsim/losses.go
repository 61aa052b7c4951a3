package osdsim

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// losses accounts for the damage of the objects that the ledger does not follow. They rot on any member,
// whatever the others have. Each piece that stays bad, and each EIO, needs a cause.
type losses struct {
	w *World
	// taken are the pieces, by their heads, of which a fault has left no member a good copy.
	taken map[piece]bool
	// uncommitted are the writes that were logged while a member had damage, and did not commit. Such
	// a write may itself have destroyed the last good copy (replication.md, "Bad blocks").
	uncommitted map[objectVersion]bool
	// unfound says whether a primary's last search for an object has lacked a piece on all members.
	unfound map[nodeObject]bool
	// explained are the operations that may answer EIO.
	explained map[tidKey]bool
}

type nodeObject struct {
	osd  wire.OSDID
	name string
}

func newLosses(w *World) *losses {
	return &losses{w: w, taken: map[piece]bool{}, uncommitted: map[objectVersion]bool{},
		unfound: map[nodeObject]bool{}, explained: map[tidKey]bool{}}
}

// membersOf returns those members of a PG that still have their disks.
func (w *World) membersOf(cfg clustermap.PGConfig) (nodes []*node) {
	for _, mb := range cfg.InSync {
		if n := w.nodes[mb.ID]; n.store.UUID() == mb.UUID {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// afterFault follows each fault that can take data: rot, a lost or older disk, a revived PG.
func (w *World) afterFault() {
	w.ledger.writeOff()
	w.coded.writeOffRows()
	if w.res.Rot > 0 {
		w.losses.writeOff()
	}
}

func (l *losses) writeOff() {
	durable := make([]*osd.MemStore, len(l.w.nodes))
	for i, n := range l.w.nodes {
		durable[i] = n.store.Image()
	}
	stillBad := map[piece]bool{}
	for _, n := range l.w.nodes {
		for _, s := range []*osd.MemStore{n.store, durable[n.id]} {
			for _, pg := range s.PGs() {
				if pg.Pool&shardPool == 0 {
					l.writeOffIn(s, pg, n, durable, stillBad)
				}
			}
		}
	}
	maps.DeleteFunc(l.taken, func(p piece, _ bool) bool { return !stillBad[p] })
}

// writeOffIn looks at the bad pieces of one PG in a state s of n's store.
func (l *losses) writeOffIn(s *osd.MemStore, pg wire.PGID, n *node, durable []*osd.MemStore, stillBad map[piece]bool) {
	m := l.w.mon.M
	if _, exists := m.Pools[pg.Pool]; !exists {
		return
	}
	for _, ob := range s.ListObjects(pg, "", 1000) {
		for _, p := range badPieces(s, pg, ob.Name) {
			stillBad[p.ofHead()] = true
			members := l.w.membersOf(m.PGs[m.PGOf(wire.ObjectID{Pool: pg.Pool, Name: p.ofHead().object})])
			holds := func(x *node) bool { return p.goodIn(x.store, ob.Version) && p.goodIn(durable[x.id], ob.Version) }
			if slices.Contains(members, n) && !slices.ContainsFunc(members, holds) {
				l.taken[p.ofHead()] = true
			}
		}
	}
}

// logged follows each entry of a client, before the primary applies it.
func (l *losses) logged(pg wire.PGID, h *wire.LogEntry) {
	w := l.w
	if w.res.Rot == 0 {
		return
	}
	damaged := func(n *node) bool { return len(badPieces(n.store, pg, h.Object)) > 0 }
	if h.After != h.Prior && slices.ContainsFunc(w.nodes, damaged) {
		l.uncommitted[objectVersion{h.Object, h.Version}] = true
		if damaged(w.stepping) && (w.room > 0 || l.lacksEverywhere(w.stepping, pg, h.Object)) {
			l.unfound[nodeObject{w.stepping.id, h.Object}] = true // for the reads that have failed in this step
		}
	}
	if h.Errno == eio {
		l.explain(w.stepping, pg, h.Object, tidKey{h.Client, h.Tid})
	}
}

func (l *losses) committed(h *wire.LogEntry) {
	delete(l.uncommitted, objectVersion{h.Object, h.Version})
}

// lacksEverywhere reports whether a primary has a bad piece of an object that none of its members has.
func (l *losses) lacksEverywhere(n *node, pg wire.PGID, name string) bool {
	st, _ := n.store.Stat(pg, name)
	members := l.w.membersOf(n.m.PGs[pg])
	return slices.ContainsFunc(badPieces(n.store, pg, name), func(p piece) bool {
		return !slices.ContainsFunc(members, func(x *node) bool { return p.goodIn(x.store, st.Version) })
	})
}

// searching follows each request of a repair, and precedes each answer.
func (l *losses) searching(n *node, pg wire.PGID, name string) {
	if n.m != nil {
		l.unfound[nodeObject{n.id, name}] = l.lacksEverywhere(n, pg, name)
	}
}

// explain looks for the cause of an EIO that a primary has decided on. After a failed search it does not
// search again for 10 s, and it cannot repair on a full disk (replication.md, "Bad blocks").
func (l *losses) explain(n *node, pg wire.PGID, head string, op tidKey) {
	for x, unfound := range l.unfound {
		if _, of := wire.ParseLayer(x.name); unfound && x.osd == n.id && of == head {
			l.explained[op] = true
		}
	}
	for _, ob := range n.store.ListObjects(pg, "", 1000) {
		_, of := wire.ParseLayer(ob.Name)
		if of == head && !n.store.Sound(pg, ob.Name, ob.Version) && (l.w.room > 0 || l.lacksEverywhere(n, pg, ob.Name)) {
			l.explained[op] = true
		}
	}
}

// final judges a piece that is still bad after the last scrubs.
func (l *losses) final(p piece) {
	head := p.ofHead()
	overwritten := func(x objectVersion) bool { return x.name == head.object }
	if !l.taken[head] && !slices.ContainsFunc(slices.Collect(maps.Keys(l.uncommitted)), overwritten) {
		l.w.fail("rot: no member can read %v, and no fault has taken its last copy", p)
	}
}
