package mon

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// surveyBudget is the number of PGs that one survey places with CRUSH.
const surveyBudget = 2048

type pgSet map[wire.PGID]struct{}

func (s pgSet) set(pg wire.PGID, in bool) {
	if in {
		s[pg] = struct{}{}
	} else {
		delete(s, pg)
	}
}

func (s pgSet) sorted() []wire.PGID { return slices.SortedFunc(maps.Keys(s), clustermap.ComparePG) }

// pgIndex lists the PGs that need the leader's attention, so that no decision visits the others.
// It follows the changes from map to map. What needs CRUSH is surveyed in bounded turns.
type pgIndex struct {
	m        *clustermap.OSDMap
	stranded pgSet // a member is not up
	filling  pgSet // it has learners

	unsurveyed []wire.PGID
	unsettled  pgSet                 // not at rest
	surplus    map[wire.PGID]*PGDrop // a member may leave

	placements uint64 // counts the maps that may place some PG differently
	surveys    uint64 // counts the PGs that were surveyed
}

func newPGIndex() pgIndex {
	return pgIndex{m: &clustermap.OSDMap{}, stranded: pgSet{}, filling: pgSet{}, unsettled: pgSet{}, surplus: map[wire.PGID]*PGDrop{}}
}

// pgs returns the index of the leader's newest map.
func (l *Leader) pgs() *pgIndex {
	if l.index.m != l.state.OSD {
		l.index.follow(l.state.OSD)
		l.index.survey()
	}
	return &l.index
}

func (x *pgIndex) follow(m *clustermap.OSDMap) {
	old, changes := x.m, m.ChangesSince(x.m)
	x.m = m
	for _, pg := range changes.PGs {
		x.note(pg)
	}
	var upOrDown []wire.OSDID
	for _, id := range changes.OSDs {
		if a, b := old.OSDs[id], m.OSDs[id]; len(old.PGs) > 0 && (a.Up != b.Up || a.UUID != b.UUID) {
			upOrDown = append(upOrDown, id)
		}
	}
	for _, pg := range pgsOf(m, upOrDown...) {
		x.note(pg)
	}
	for _, input := range changes.Excepted {
		x.note(pgAt(input))
	}
	everywhere := movesEverything(old, m, changes)
	if everywhere || len(x.unsurveyed) > 2*len(m.PGs) {
		x.unsurveyed = m.PGIDs()
		clear(x.unsettled)
		clear(x.surplus)
	}
	if everywhere || len(changes.Excepted)+len(changes.Pools) > 0 {
		x.placements++
	}
}

// movesEverything reports whether CRUSH may choose differently for any PG of m than it did in old.
func movesEverything(old, m *clustermap.OSDMap, c clustermap.Changes) bool {
	return c.Hierarchy ||
		slices.ContainsFunc(c.OSDs, func(id wire.OSDID) bool {
			return old.OSDs[id].In != m.OSDs[id].In || old.OSDs[id].Reweight != m.OSDs[id].Reweight
		}) ||
		slices.ContainsFunc(c.Pools, func(id uint32) bool {
			a, b := old.Pools[id], m.Pools[id]
			return a.Rule != b.Rule || a.Size != b.Size || a.MinSize != b.MinSize
		})
}

// pgsOf lists, in order, the PGs in which one of the OSDs is a member or learner, with any store.
func pgsOf(m *clustermap.OSDMap, osds ...wire.OSDID) (pgs []wire.PGID) {
	if len(osds) == 0 {
		return nil
	}
	wanted := make([]bool, max(slices.Max(osds)+1, 0))
	for _, id := range osds {
		wanted[id] = true
	}
	is := func(mb clustermap.Member) bool { return int(mb.ID) < len(wanted) && wanted[mb.ID] }
	for pg, cfg := range m.PGs {
		if slices.ContainsFunc(cfg.InSync, is) || slices.ContainsFunc(cfg.Learners, is) {
			pgs = append(pgs, pg)
		}
	}
	slices.SortFunc(pgs, clustermap.ComparePG)
	return pgs
}

func (x *pgIndex) note(pg wire.PGID) {
	cfg, exists := x.m.PGs[pg]
	x.stranded.set(pg, slices.ContainsFunc(cfg.InSync, func(mb clustermap.Member) bool { return !x.m.IsUp(mb) }))
	x.filling.set(pg, len(cfg.Learners) > 0)
	delete(x.unsettled, pg)
	delete(x.surplus, pg)
	if exists {
		x.unsurveyed = append(x.unsurveyed, pg)
	}
}

// survey takes one turn, beginning with the PGs that changed last.
func (x *pgIndex) survey() {
	rest := max(len(x.unsurveyed)-surveyBudget, 0)
	for _, pg := range x.unsurveyed[rest:] {
		cfg, exists := x.m.PGs[pg]
		x.surveys++
		if !exists || atRest(x.m, pg, cfg) == nil {
			continue
		}
		x.unsettled.set(pg, true)
		for _, mb := range cfg.InSync {
			if len(cfg.InSync) > 1 && x.m.IsUp(mb) && surplus(x.m, pg, cfg, mb) {
				x.surplus[pg] = &PGDrop{Member: mb, Surplus: true, PGs: []PGAt{{PG: pg, Interval: cfg.Interval}}}
				break
			}
		}
	}
	x.unsurveyed = x.unsurveyed[:rest]
}

// allAtRest reports whether every PG is known to be where CRUSH wants it.
func (x *pgIndex) allAtRest() bool { return len(x.unsurveyed)+len(x.unsettled) == 0 }

// poolAtRest says what is under way in a pool.
func (x *pgIndex) poolAtRest(pool clustermap.Pool) error {
	first := wire.PGID{Pool: pool.ID, Num: pool.PGNum}
	for pg := range x.unsettled {
		if pg.Pool == pool.ID {
			first.Num = min(first.Num, pg.Num)
		}
	}
	if cfg, ok := x.m.PGs[first]; ok {
		return atRest(x.m, first, cfg)
	}
	if len(x.unsurveyed) > 0 {
		return refuse(EAGAIN, "pool %q: the placement has just changed; try again", pool.Name)
	}
	return nil
}
