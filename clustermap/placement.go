package clustermap

import (
	"slices"
	"sync"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// placement remembers what the CRUSH rules chose, before exceptions. Successive epochs share one
// until the hierarchy or an OSD's reweight changes.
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
	if p := l.last; p == nil || !slices.Equal(p.reweight, reweight) || !sameHierarchy(&p.hierarchy, &m.Crush) {
		p = &placement{hierarchy: m.Crush, reweight: reweight, chosen: map[choice][]int32{},
			layouts: map[shardRule]*ShardLayout{}, holders: map[shardChoice][]wire.OSDID{}}
		p.hierarchy.Exceptions = nil
		p.placer = p.hierarchy.Placer()
		l.last = p
	}
	return l.last
}
