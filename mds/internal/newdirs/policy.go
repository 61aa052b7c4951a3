// Package newdirs chooses ranks for directories that are about to get their first entry. Moving them
// then costs almost nothing, while the balancer would come too late for a short job.
// docs/internals/ranks.md has the rules.
package newdirs

import (
	"maps"

	"github.com/capstan-fs/capstan/wire"
)

// Times, in intervals of the balancer.
const (
	loadsValid  = 3   // after which nothing is placed without new loads
	burstLength = 2   // a client's directories within this time belong to one job
	remembered  = 30  // that several clients use a parent
	avoided     = 10  // a rank after a failed move
	banned      = 600 // a parent, after a child of it turned out to be entangled
)

const (
	// Each placement is paid for by this many requests, so that useless ones cost a rank only a share of
	// its time. It can save for maxSaved of them.
	price    = 64
	maxSaved = 256

	// jobLoad is what a new job counts for, until it shows in the loads.
	jobLoad = 0.5
	// maxTracked limits the parents, and the clients. Further ones get no placement.
	maxTracked = 16384
)

// parent is the history of the starts in one directory. A start is a client's first change of a child.
// Times count intervals.
type parent struct {
	client      uint64 // of the last start
	last        int
	sharedUntil int
	bannedUntil int
}

// burst is a series of starts by one client without a pause. They all go to one rank, so that renames
// between them stay local.
type burst struct {
	first, last int
	rank        wire.Rank
}

type rank struct {
	load, expected float64
	avoidedUntil   int
}

// Policy is that of one rank.
type Policy struct {
	self wire.Rank
	now  int

	ranks      []rank
	loadsUntil int
	parents    map[wire.Ino]parent
	bursts     map[uint64]burst
	debt       uint64 // in requests
	requests   uint64 // at the last Tick
}

// New returns a Policy that places nothing until it gets loads.
func New(self wire.Rank) *Policy {
	return &Policy{self: self, parents: map[wire.Ino]parent{}, bursts: map[uint64]burst{}}
}

// Tick ends an interval. requests counts all that the rank has had.
func (p *Policy) Tick(requests uint64) {
	p.now++
	p.debt -= min(p.debt, requests-p.requests)
	p.requests = requests
	for i := range p.ranks {
		p.ranks[i].expected /= 2
	}
	maps.DeleteFunc(p.parents, func(_ wire.Ino, d parent) bool { return p.now > max(d.last+remembered, d.bannedUntil) })
	maps.DeleteFunc(p.bursts, func(_ uint64, b burst) bool { return p.now > b.last+burstLength })
}

// SetLoads takes the load of each rank, and allows placements for a few intervals.
func (p *Policy) SetLoads(loads []float64) {
	if len(loads) != len(p.ranks) {
		p.ranks = make([]rank, len(loads))
		maps.DeleteFunc(p.bursts, func(_ uint64, b burst) bool { return int(b.rank) >= len(loads) })
	}
	for i, load := range loads {
		p.ranks[i].load = load
	}
	p.loadsUntil = p.now + loadsValid
}

func (p *Policy) active() bool { return p.now < p.loadsUntil && int(p.self) < len(p.ranks) }

// Choose returns the rank for a child of a directory that a client begins to fill. It is often the own one.
func (p *Policy) Choose(client uint64, in wire.Ino) wire.Rank {
	if !p.noteParent(client, in) {
		return p.self
	}
	b, known := p.bursts[client]
	if !known && len(p.bursts) >= maxTracked {
		return p.self
	}
	if !known {
		b = burst{first: p.now, rank: p.assign()}
	}
	b.last = p.now
	p.bursts[client] = b

	// A client that keeps starting directories puts little into each. The balancer spreads their parent.
	stream := p.now >= b.first+burstLength
	if b.rank == p.self || stream || p.now < p.ranks[b.rank].avoidedUntil || p.debt+price > maxSaved*price {
		return p.self
	}
	p.debt += price
	return b.rank
}

// noteParent reports whether several clients have recently begun to fill children of a parent that
// is not banned.
func (p *Policy) noteParent(client uint64, in wire.Ino) bool {
	d, known := p.parents[in]
	if known && d.client != client {
		d.sharedUntil = p.now + remembered
	}
	d.client, d.last = client, p.now
	if known || len(p.parents) < maxTracked {
		p.parents[in] = d
	}
	return p.now < d.sharedUntil && p.now >= d.bannedUntil
}

// Ban keeps the new children of a directory with it for a while.
func (p *Policy) Ban(dir wire.Ino) {
	if d, known := p.parents[dir]; known || len(p.parents) < maxTracked {
		d.bannedUntil = p.now + banned
		p.parents[dir] = d
	}
}

// assign gives a job to the idlest rank. It searches from the own rank on, so that ranks with the same
// view do not all choose the same.
func (p *Policy) assign() wire.Rank {
	if !p.active() {
		return p.self
	}
	best := int(p.self)
	for i := range p.ranks {
		n := (int(p.self) + i) % len(p.ranks)
		r, least := p.ranks[n], p.ranks[best]
		if p.now >= r.avoidedUntil && r.load+r.expected < least.load+least.expected {
			best = n
		}
	}
	p.ranks[best].expected += jobLoad
	return wire.Rank(best)
}

// Failed keeps directories from a rank for a while. A slow one looks idle, and would delay each of them.
func (p *Policy) Failed(to wire.Rank) {
	if int(to) < len(p.ranks) {
		p.ranks[to].avoidedUntil = p.now + avoided
	}
}
