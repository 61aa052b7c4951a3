package mon

import "github.com/capstan-fs/capstan/wire"

const (
	// balanceMoves is how many PGs the balancer moves in one round at most.
	balanceMoves = 4096

	// balanceTolerance is how far from the mean an OSD may be: well within the ±10 % promised.
	balanceTolerance = 0.05

	// fineTolerance applies to PGs of steadyPGBytes or more, whose sizes no longer vary by chance.
	// The fullest OSD then reaches 95 % when the pool's OSDs are at 93 %.
	fineTolerance = 0.02
	steadyPGBytes = 1 << 30

	// balanceFloor is what a PG counts at least: a pool that holds next to nothing is spread by the
	// number of its PGs, and not moved about for some kilobytes.
	balanceFloor = 1 << 20
)

// balanceRound is a plan in the making.
type balanceRound struct {
	*balancer
	placements uint64 // of the pgIndex when it began
	unreported bool   // it has met a PG of unknown size
}

// weightOf is a PG's size in the balancer's eyes.
func (l *Leader) weightOf(pg wire.PGID) uint64 { return max(l.pgStats[pg].Bytes, balanceFloor) }

// toleranceFor keeps the tolerance of older releases until the upgrade is finalized.
func (l *Leader) toleranceFor(meanPGBytes float64) float64 {
	if l.state.finalized() && meanPGBytes >= steadyPGBytes {
		return fineTolerance
	}
	return balanceTolerance
}

// decideBalance evens the OSDs out when the cluster is at rest: nobody down, nothing to copy.
func (l *Leader) decideBalance() {
	index := l.pgs()
	if l.round == nil {
		if l.set.BalanceWait == 0 || l.isCold() || l.now-l.balanceAt < l.set.BalanceWait {
			return
		}
		l.balanceAt = l.now
		if !l.mayBalance() {
			return
		}
		l.round = l.newRound()
	}
	switch r := l.round; {
	case r.placements != index.placements || !index.allAtRest():
		l.round = nil
	case r.run(balanceBudget):
		l.round = nil
		if len(r.off)+len(r.on) > 0 && !r.unreported {
			l.decideOnce("balance", &Except{Off: r.off, On: r.on})
		}
	}
}

func (l *Leader) newRound() *balanceRound {
	r := &balanceRound{placements: l.pgs().placements}
	size := func(pg wire.PGID) uint64 {
		_, reported := l.pgStats[pg]
		r.unreported = r.unreported || !reported
		return l.weightOf(pg)
	}
	r.balancer = newBalancer(l.state.OSD, size, l.toleranceFor, balanceMoves)
	return r
}

func (l *Leader) mayBalance() bool {
	m := l.state.OSD
	for _, o := range m.OSDs {
		if !o.Up && o.In {
			return false
		}
	}
	for _, p := range m.Pools {
		if p.Grows() {
			return false
		}
	}
	return l.pgs().allAtRest()
}
