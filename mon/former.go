package mon

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// keepsFormer reports whether the map records the former members of PGs (R13). Monitors before 0.7.0
// could not read them, so an upgraded cluster begins when it is finalized.
func (s State) keepsFormer() bool { return s.policy().KeepsFormer }

// nextFormer returns the former members of a PG that goes from old to a new in-sync set. A PG that has
// all its replicas remembers only those that it awaits. Any other also remembers those whose stores are gone,
// in case its members turn out to be older.
func nextFormer(m *clustermap.OSDMap, pg wire.PGID, old clustermap.PGConfig, inSync []clustermap.Member) []clustermap.Former {
	all := slices.Clone(old.Former)
	for i := range all {
		all[i].Outrun = all[i].Outrun || len(old.InSync) >= m.Pools[pg.Pool].MinSize
	}
	for _, mb := range old.InSync {
		all = append(all, clustermap.Former{Member: mb})
	}
	undersized := len(inSync) < m.Pools[pg.Pool].Size
	var next []clustermap.Former
	for _, f := range all {
		isAwaited := f.Since != 0 && !m.StoreGone(f.Member)
		switch {
		case slices.Contains(inSync, f.Member):
		case f.Needed || isAwaited:
			next = append(next, f)
		case undersized:
			next = append(next, clustermap.Former{Member: f.Member, Outrun: f.Outrun})
		}
	}
	if len(next) > clustermap.MaxFormer { // a member that left later has all that an earlier one has
		i := max(slices.IndexFunc(next, func(f clustermap.Former) bool { return f.Since == 0 }), 0)
		next = slices.Delete(next, i, i+1)
	}
	return next[max(len(next)-clustermap.MaxFormer, 0):]
}

// formerHasAll reports whether some former member has had every write of a PG.
func formerHasAll(m *clustermap.OSDMap, pg wire.PGID) bool {
	cfg := m.PGs[pg]
	hasAll := func(f clustermap.Former) bool { return !f.Outrun }
	return len(cfg.InSync) < m.Pools[pg.Pool].MinSize && slices.ContainsFunc(cfg.Former, hasAll)
}

// setPool changes a pool's replicas. It first ends the interval of each PG whose writes a higher min_size stops, so
// that its former members count as outrun.
func (e *edit) setPool(p clustermap.Pool) {
	m := e.osdMap()
	was := m.Pools[p.ID]
	for num := range was.PGNum {
		pg := wire.PGID{Pool: p.ID, Num: num}
		if cfg := m.PGs[pg]; len(cfg.Former) > 0 && was.MinSize <= len(cfg.InSync) && len(cfg.InSync) < p.MinSize {
			e.succeed(pg, cfg, cfg.InSync, cfg.Learners)
		}
	}
	m.Pools[p.ID] = p
}

// rewind has the primaries of some PGs check all their shards (EC11). The new interval also voids the reports
// that they have sent so far.
func (e *edit) rewind(concerned func(clustermap.PGConfig) bool) {
	m := e.old.OSD
	for _, pg := range m.PGIDs() {
		if cfg := m.PGs[pg]; m.Pools[pg.Pool].Coding.Used() && concerned(cfg) {
			cfg.Rewound = cfg.Interval + 1
			e.succeed(pg, cfg, cfg.InSync, cfg.Learners)
		}
	}
}

// concernsFormer reports whether a proposal marks its PG as unconfirmed, or reports a comparison.
func (c *PGCAS) concernsFormer() bool { return c.Alone != nil || len(c.Compared) > 0 }

// applyToFormer begins an interval with the same members, and other former ones.
func (c *PGCAS) applyToFormer(e *edit, cfg clustermap.PGConfig, byPrimary bool) error {
	if !byPrimary {
		return refuse(EPERM, "osd.%d is not primary of pg %v", c.From, c.PG)
	}
	if len(c.AddLearners)+len(c.DropLearners)+len(c.AddMembers)+len(c.DropMembers) > 0 {
		return refuse(EINVAL, "pg %v: osd.%d asks to change present and former members at once", c.PG, c.From)
	}
	m := e.old.OSD
	var former []clustermap.Former
	for _, f := range cfg.Former {
		if c.Alone != nil && m.LacksMark(cfg, f, *c.Alone) {
			f.Since = cfg.Interval + 1
			f.Had = *c.Alone
			f.Needed = f.Needed || m.AllOlder(cfg)
		}
		switch {
		case !slices.Contains(c.Compared, f.Member):
			former = append(former, f)
		case !f.Needed:
		case m.OSDs[f.Member.ID].Older || c.Partial: // only the disk as it once was could answer
			f.Member.UUID = wire.UUID{}
			former = append(former, f)
		default: // it has all that those have who left before it
			for i := range former {
				former[i].Needed = false
			}
		}
	}
	if slices.Equal(former, cfg.Former) {
		return refuse(EINVAL, "pg %v: osd.%d asks for no change of the former members", c.PG, c.From)
	}
	cfg.Former = former
	e.succeed(c.PG, cfg, cfg.InSync, cfg.Learners)
	return nil
}

// outdated reports whether the map or a PG's primary says that the operator must choose among its copies.
func (l *Leader) outdated(pg wire.PGID) bool {
	cfg := l.state.OSD.PGs[pg]
	stat, reported := l.pgStats[pg]
	return cfg.NeedsFormer() || reported && stat.Interval == cfg.Interval && (len(stat.NewerOn) > 0 || stat.Distrusted)
}
