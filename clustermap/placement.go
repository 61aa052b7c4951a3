package clustermap

import (
	"maps"
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// placement remembers what the CRUSH rules chose, before exceptions. Successive epochs share one
// until the hierarchy or an OSD's reweight changes. If reweights have only fallen, as when an OSD is
// marked out, the next placement inherits the choices that this leaves alone.
type placement struct {
	hierarchy crush.Map
	reweight  []uint32
	placer    *crush.Placer

	mu      sync.Mutex
	chosen  map[choice][]int32
	layouts map[shardRule]*ShardLayout
	holders map[shardChoice][]wire.OSDID
}

type choice struct {
	pg   wire.PGID
	rule string
	size int
}

// choose returns a list that the caller may change.
func (p *placement) choose(pg wire.PGID, pool Pool) []int32 {
	p.mu.Lock()
	defer p.mu.Unlock()
	key := choice{pg, pool.Rule, pool.Size}
	devices, ok := p.chosen[key]
	if !ok {
		devices = p.placer.Place(pool.Rule, PlaceX(pg), pool.Size, p.reweight)
		p.chosen[key] = devices
	}
	return slices.Clone(devices)
}

// inherit copies the choices of old, which has the same hierarchy, that are sure to be the same. Each
// new choice lets all devices draw, so one failed disk would otherwise cost the square of the site.
func (p *placement) inherit(old *placement) {
	for id, weight := range p.reweight {
		if weight > old.reweight[id] {
			return // that device may win anywhere
		}
	}
	plain := map[string]bool{}
	for _, rule := range p.hierarchy.Rules {
		plain[rule.Name] = takesLongestStraws(rule)
	}
	fell := func(id int32) bool { return p.reweight[id] < old.reweight[id] }
	old.mu.Lock()
	defer old.mu.Unlock()
	p.chosen = maps.Clone(old.chosen)
	maps.DeleteFunc(p.chosen, func(key choice, devices []int32) bool {
		return !plain[key.rule] || slices.ContainsFunc(devices, fell)
	})
}

// takesLongestStraws reports whether a rule has a single draw. A device that has lost that draw changes
// nothing by leaving.
func takesLongestStraws(rule crush.Rule) bool {
	steps := rule.Steps
	return len(steps) == 3 && steps[0].Kind == crush.Take && steps[2].Kind == crush.Emit && !steps[1].Indep
}

// lazyPlacer finds a map's placement at its first use.
type lazyPlacer struct {
	mu      sync.Mutex
	last    *placement // the map's own if current, or else that of a predecessor
	current bool
}

func (l *lazyPlacer) successor() *lazyPlacer {
	if l == nil {
		return &lazyPlacer{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	return &lazyPlacer{last: l.last}
}

func (m *OSDMap) placement() *placement {
	l := m.placer
	if l == nil {
		l = &lazyPlacer{}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.current {
		return l.last
	}
	l.current = true
	reweight := m.reweights()
	old := l.last
	same := old != nil && sameHierarchy(&old.hierarchy, &m.Crush)
	if same && slices.Equal(old.reweight, reweight) {
		return old
	}
	p := &placement{hierarchy: m.Crush, reweight: reweight, chosen: map[choice][]int32{},
		layouts: map[shardRule]*ShardLayout{}, holders: map[shardChoice][]wire.OSDID{}}
	p.hierarchy.Exceptions = nil
	p.placer = p.hierarchy.Placer()
	if same {
		p.inherit(old)
	}
	l.last = p
	return p
}
