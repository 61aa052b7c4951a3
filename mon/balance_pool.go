package mon

import (
	"cmp"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// balancePasses is the number of PGs of a pool that an OSD may gain or lose in one round.
const balancePasses = 8

// load is one OSD in a poolPlan.
type load struct {
	id       wire.OSDID
	domain   int32
	weight   float64 // weight × reweight
	target   float64 // bytes
	bytes    float64
	pgs      []*plannedPG
	smallest float64 // of pgs
	pass     int     // in which it last gained or lost a PG
}

func (l *load) ratio() float64 { return l.bytes / l.target }

type plannedPG struct {
	id    wire.PGID
	bytes float64
	at    []wire.OSDID
	moved bool
}

// poolPlan balances one pool. It first reads the PGs. Then each pass pairs the fullest OSDs with the
// emptiest ones, and moves one PG within each pair.
type poolPlan struct {
	*balancer
	pool   clustermap.Pool
	loads  []*load // in a pass, the fullest first
	byID   map[wire.OSDID]*load
	read   uint32 // PGs
	bytes  float64
	within float64 // the tolerance

	pass     int
	from, to int // the next pair
	progress bool
}

func newPoolPlan(b *balancer, pool clustermap.Pool) *poolPlan {
	p := &poolPlan{balancer: b, pool: pool, byID: map[wire.OSDID]*load{}}
	domains := b.domains.of(pool.ID)
	for _, d := range b.m.DataDevices(b.m.RuleOf(pool.ID).Class()) {
		if domain, inside := domains[d.ID]; inside {
			l := &load{id: wire.OSDID(d.ID), domain: domain, smallest: math.Inf(1)}
			l.weight = float64(d.Weight) * float64(b.m.OSDs[l.id].Reweight) / crush.One
			p.loads, p.byID[l.id] = append(p.loads, l), l
		}
	}
	b.work += 8 * len(b.m.OSDs)
	return p
}

// step reads one PG or tries one pair. It reports whether the pool is done.
func (p *poolPlan) step() (done bool) {
	switch {
	case p.read < p.pool.PGNum:
		p.readPG(wire.PGID{Pool: p.pool.ID, Num: p.read})
		p.read++
	case p.pass == 0:
		if p.bytes == 0 {
			return true
		}
		p.setTargets()
		p.beginPass()
	case p.from < len(p.loads):
		p.tryPair()
	case p.progress && p.pass < balancePasses:
		p.beginPass()
	default:
		return true
	}
	return false
}

func (p *poolPlan) readPG(id wire.PGID) {
	if _, exists := p.m.PGs[id]; !exists {
		return
	}
	p.work += placeCost
	pg := &plannedPG{id: id, bytes: float64(max(p.size(id), 1)), at: p.m.Wanted(id)}
	p.bytes += pg.bytes
	for _, osd := range pg.at {
		if l := p.byID[osd]; l != nil {
			l.bytes += pg.bytes
			if p.movable == nil || p.movable(id, osd) {
				l.pgs, l.smallest = append(l.pgs, pg), min(l.smallest, pg.bytes)
			}
		}
	}
}

// setTargets shares the replicas out by weight, but no domain can hold more than one of each PG.
func (p *poolPlan) setTargets() {
	weights := map[int32]float64{}
	var domains []int32
	var weight, stored float64
	for _, l := range p.loads {
		if weights[l.domain] == 0 {
			domains = append(domains, l.domain)
		}
		weights[l.domain] += l.weight
		weight, stored = weight+l.weight, stored+l.bytes
	}
	slices.SortStableFunc(domains, func(a, b int32) int { return cmp.Compare(weights[b], weights[a]) })
	targets := map[int32]float64{}
	for _, d := range domains {
		targets[d] = min(stored*weights[d]/weight, p.bytes)
		weight, stored = weight-weights[d], stored-targets[d]
	}
	for _, l := range p.loads {
		l.target = max(targets[l.domain]*l.weight/weights[l.domain], math.SmallestNonzeroFloat32)
	}
	p.within = p.tolerance(p.bytes / float64(p.pool.PGNum))
}

func (p *poolPlan) beginPass() {
	slices.SortFunc(p.loads, func(x, y *load) int { return cmp.Or(cmp.Compare(y.ratio(), x.ratio()), cmp.Compare(x.id, y.id)) })
	p.pass, p.from, p.to, p.progress = p.pass+1, 0, len(p.loads)-1, false
	p.work += 16 * len(p.loads)
}

func (p *poolPlan) tryPair() {
	from, to := p.loads[p.from], p.loads[p.to]
	switch {
	case p.to <= p.from || from.pass == p.pass:
	case to.pass == p.pass:
		p.to--
		return
	case max(from.ratio()-1, 1-to.ratio()) <= p.within: // so are the OSDs between them
	case !p.move(from, to):
		p.to--
		return
	}
	p.from, p.to = p.from+1, len(p.loads)-1
}

// move picks the PG whose step from one to the other leaves the two most alike. An OSD whose
// share was cut by hand takes nothing: CRUSH may refuse the exception there.
func (p *poolPlan) move(from, to *load) bool {
	ideal := (from.ratio() - to.ratio()) / (1/from.target + 1/to.target) // makes both ratios equal
	// Without a margin, rounding would let two OSDs that differ by one PG trade it for ever.
	miss := ideal * (1 - 1e-6)
	if from.smallest-ideal >= miss || p.m.OSDs[to.id].Reweight < crush.One {
		return false
	}
	var best *plannedPG
	p.work += 2 * len(from.pgs)
	for _, pg := range from.pgs {
		if d := math.Abs(pg.bytes - ideal); d < miss && !pg.moved && p.fits(pg, from, to) {
			best, miss = pg, d
		}
	}
	if best == nil {
		return false
	}
	from.bytes, to.bytes = from.bytes-best.bytes, to.bytes+best.bytes
	from.pass, to.pass, best.moved, p.progress = p.pass, p.pass, true, true
	off, on := moveReplica(p.m, best.id, from.id, to.id)
	p.off, p.on, p.moves = append(p.off, off...), append(p.on, on...), p.moves-1
	return true
}

// fits reports whether the PG's replicas are in different domains after the move.
func (p *poolPlan) fits(pg *plannedPG, from, to *load) bool {
	p.work += 4
	return !slices.Contains(pg.at, to.id) && p.domains.apart(p.pool.ID, replaced(pg.at, from.id, to.id))
}
