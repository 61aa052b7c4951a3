package mon

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// CRUSH spreads PGs like balls thrown at random: with some hundred of them the fullest OSD
// has a third more than the mean. Balance evens that out by exceptions, as Ceph's upmap
// balancer does: a PG's place on a full OSD goes to an emptier one.

// The balancer counts its work in comparisons of a PG or OSD. Placing a PG costs more.
const (
	balanceBudget = 1 << 17 // of one turn
	placeCost     = 64
)

// Balance proposes at most max exceptions, and those to take back, that bring every OSD
// nearer to the mean of each pool's bytes for its weight; tolerance (0.05: ±5 %) is where it
// stops. size says how many bytes a PG holds, and a PG counts at least one. PGs differ: half of
// those of a pool whose pg_num is no power of two are twice as large as the others. The domains
// of the replicas stay apart.
func Balance(m *clustermap.OSDMap, size func(wire.PGID) uint64, tolerance float64, max int) (off, on []crush.Exception) {
	b := newBalancer(m, size, func(float64) float64 { return tolerance }, max)
	b.run(math.MaxInt)
	return b.off, b.on
}

// balancer plans one round of moves, in turns of bounded work.
type balancer struct {
	m         *clustermap.OSDMap
	domains   *domainIndex
	size      func(wire.PGID) uint64
	tolerance func(meanPGBytes float64) float64
	moves     int // that may still be planned

	movable func(pg wire.PGID, from wire.OSDID) bool // nil: every replica is

	unchecked []crush.Exception
	pools     []uint32
	plan      *poolPlan // of pools[0]

	work    int
	off, on []crush.Exception
}

func newBalancer(m *clustermap.OSDMap, size func(wire.PGID) uint64, tolerance func(float64) float64, moves int) *balancer {
	return &balancer{m: m, domains: newDomainIndex(m), size: size, tolerance: tolerance, moves: moves,
		unchecked: m.Crush.Exceptions, pools: sortedKeys(m.Pools)}
}

// run does about budget units of work, and reports whether the plan is complete.
func (b *balancer) run(budget int) (done bool) {
	for start := b.work; b.work-start < budget; b.work++ {
		switch {
		case len(b.unchecked) > 0:
			b.checkException()
		case len(b.pools) == 0 || b.moves <= 0:
			return true
		case b.plan == nil:
			b.plan = newPoolPlan(b, b.m.Pools[b.pools[0]])
		case b.plan.step():
			b.plan, b.pools = nil, b.pools[1:]
		}
	}
	return false
}

// checkException takes back an exception that has no effect or is unsafe. A round that does so
// moves nothing else, because the next one sees the map without it.
func (b *balancer) checkException() {
	ex := b.unchecked[0]
	b.unchecked, b.work = b.unchecked[1:], b.work+placeCost
	pg := excepted(ex)
	at, chosen, class := b.m.Wanted(pg), b.m.Chosen(pg), b.m.RuleOf(pg.Pool).Class()
	to, _ := b.m.Crush.Device(ex.To)
	effective := slices.Contains(at, wire.OSDID(ex.To)) && slices.Contains(chosen, wire.OSDID(ex.From)) && !slices.Contains(chosen, wire.OSDID(ex.To))
	if !effective || !b.domains.apart(pg.Pool, at) || class != "" && to.Class != class {
		b.off, b.pools = append(b.off, ex), nil
	}
}
