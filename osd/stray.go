package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
)

const strayNames = 64 // objects removed between two ticks

// strayTick gives the space of a PG back that this OSD takes no part in any more, after a move or
// a drain. Whoever left S is nobody's truth (additions go through learners, M2), so this is
// safe at any time; it waits for as many members as the pool wants, all up, and a while, so
// that an OSD that comes back is filled by log. First of all the store says that it is not
// whole any more: a learner begins there by copy.
func (p *pg) strayTick() {
	o := p.o
	if p.gone || p.removed || o.env.Now-p.set.AdoptedAt < o.cfg.StrayNs || len(p.set.InSync) < o.env.Map.Pools[p.id.Pool].Size || len(p.set.Learners) > 0 ||
		!slices.ContainsFunc(p.set.InSync, o.env.Map.IsUp) || slices.ContainsFunc(p.set.InSync, func(m clustermap.Member) bool { return !o.env.Map.IsUp(m) }) || !p.log.Idle() {
		return
	}
	if p.learner.Whole() {
		p.learner.Invalidate()
		return
	}
	if names := o.store.ListObjects(p.id, "", strayNames); len(names) > 0 {
		t := &pglog.Txn{}
		for _, n := range names {
			t.Objs = append(t.Objs, object.Change{Name: n.Name, Remove: true})
		}
		p.log.Submit(t)
		return
	}
	p.log.Clear()
	p.learner.Forget()
	p.gone = true
	o.env.Stats.Strays++
	p.log.Submit(&pglog.Txn{RemovePG: true})
}
