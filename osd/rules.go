package osd

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// rules are the parts of the protocol in this package that a seeded bug replaces.
type rules struct {
	// aheadOfMap reports whether an operation must wait for a newer map.
	aheadOfMap func(*wire.OSDOp) bool
	// pgOf returns the PG that has an operation's object now.
	pgOf func(*wire.OSDOp) wire.PGID
	// awaitsGrant reports whether a new primary must wait for the lease that it has granted (R7).
	awaitsGrant func(*pg) bool
	// readWaits reports whether a read on the primary must wait for an object's entries to commit.
	readWaits func(p *pg, name string) bool
	// memberRefuses reports whether a member must leave such a read to the primary.
	memberRefuses func(p *pg, name string) bool
	// acksCount reports whether a member's acknowledgements belong to this interval.
	acksCount func(*acting.Peer) bool
	// outdatedMsg handles a message of an earlier interval.
	outdatedMsg func(p *pg, from wire.OSDID, m wire.Message)
	// divide splits a PG in the store and in memory, and reports whether it could.
	divide func(*pg, *Split) bool
}

func newRules(o *OSD) rules {
	return rules{
		aheadOfMap:    func(m *wire.OSDOp) bool { return m.Epoch > o.env.Map.Epoch },
		pgOf:          func(m *wire.OSDOp) wire.PGID { return o.env.Map.PGOf(wire.ObjectID{Pool: m.PG.Pool, Name: m.Object}) },
		awaitsGrant:   func(p *pg) bool { return p.leases.GrantLeft() > 0 },
		readWaits:     (*pg).busy,
		memberRefuses: func(p *pg, name string) bool { return p.log.Mentions(name, p.log.Committed()) },
		acksCount:     func(q *acting.Peer) bool { return q.Confirmed },
		outdatedMsg:   (*pg).refuseOutdated,
		divide:        (*pg).divideAtomically,
	}
}

// isSelf reports whether m names this OSD's store (R1).
func (o *OSD) isSelf(m clustermap.Member) bool { return m.ID == o.env.ID && m.UUID == o.env.UUID }

// refuseOutdated tells the primary of an earlier interval that it has been replaced.
func (p *pg) refuseOutdated(from wire.OSDID, m wire.Message) {
	if fromPrimary(m) {
		p.o.eff.send(from, &wire.ReplNack{PG: p.id, Interval: p.set.Interval, Epoch: p.o.env.Map.Epoch})
	}
}
