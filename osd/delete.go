package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// An OSD deletes a PG whose pool was removed, or that it has left. The map remembers removed pools
// for ever, so an OSD that returns after years still deletes their PGs.

// abandon ends the PG of a removed pool. Clients that wait for it resend and get an error.
func (p *pg) abandon() {
	if !p.removed {
		p.adopt(clustermap.PGConfig{Interval: p.set.Interval + 1, Primary: wire.NoOSD})
		p.removed = true
	}
}

// mayDelete reports whether the local copy is of no use, except for the objects that the release keeps.
func (p *pg) mayDelete() bool {
	if p.removed {
		return true
	}
	if !p.isSurplus() || p.standing.Awaited() {
		return false
	}
	a := p.release.Answer()
	return p.objects.Count() == 0 || !a.KeepAll && a.ReadBack
}

// isSurplus reports whether the PG has all its members without this OSD. It waits for StrayNs, so that
// an OSD that soon returns can recover from the log.
func (p *pg) isSurplus() bool {
	e, s := &p.o.env, p.set
	down := func(m clustermap.Member) bool { return !e.Map.IsUp(m) }
	strayForLong := s.Role == acting.None && e.Now-s.AdoptedAt >= p.o.cfg.StrayNs
	return strayForLong && !s.Undersized() && len(s.InSync) > 0 && len(s.Learners) == 0 && !slices.ContainsFunc(s.InSync, down)
}

// deleteTick starts or resumes the deletion. The store first records that the copy is not whole.
func (p *pg) deleteTick() {
	if p.standing.Awaited() {
		p.release.Ask(p.learner.Whole())
		return
	}
	if p.deleter.Done() {
		return
	}
	if p.isSurplus() && p.objects.Count() > 0 {
		p.release.Ask(p.learner.Whole())
	}
	if !p.mayDelete() {
		return
	}
	// To find an emptied PG empty, the store would have to pass over all objects of the others.
	if s, ok := p.o.store.(DeferredSplitter); ok && s.Splitting(p.id) {
		return
	}
	if p.learner.Whole() {
		p.learner.Invalidate()
	}
	p.deleter.Continue()
}

func (p *pg) emptied() {
	p.log.Clear()
	p.learner.Forget()
	p.scrubs.Forget()
	p.repairs.Forget()
	if !p.removed {
		p.o.env.Stats.Strays++
	}
}

// forgetRemoved drops the PGs of removed pools of which the store has nothing left.
func (o *OSD) forgetRemoved() {
	o.order = slices.DeleteFunc(o.order, func(p *pg) bool {
		gone := p.removed && p.deleter.Done() && p.log.Idle()
		if gone {
			delete(o.pgs, p.id)
		}
		return gone
	})
}

// Gone counts the objects of removed pools that are left here.
func (o *OSD) Gone() (n int) {
	for _, p := range o.order {
		if p.removed {
			n += p.objects.Count()
		}
	}
	return n + o.holder.Gone()
}
