package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// adopt takes the PG's configuration from a newer map (§6.1).
func (p *pg) adopt(cfg clustermap.PGConfig) {
	s := p.set
	must.Holdf(cfg.Interval >= s.Interval, "%v: interval %d after %d", p, cfg.Interval, s.Interval)
	if cfg.Interval == s.Interval {
		s.PGConfig = cfg
		return
	}
	wasPrimary, couldRead, oldMembers := p.primary(), p.leases.HoldsRead(), s.InSync
	if p.learner.Complete() {
		p.standing.Agreed()
		p.standing.Vouch()
	}
	p.standing.NoteDepartures(cfg)
	s.Adopt(cfg)
	p.standing.NewInterval()
	p.disk.Cancel()
	p.holds.NewInterval()
	p.leases.NewInterval(oldMembers)
	p.sender.NewInterval()
	p.receiver.NewInterval()
	p.reconciler.NewInterval()
	p.source.NewInterval()
	p.learner.NewInterval()
	p.release.NewInterval()
	p.deleter.NewInterval()
	p.repairs.NewInterval()
	p.scrubs.NewInterval()
	p.coder.NewInterval()
	p.lostCount.NewInterval()
	p.claim.Clear()
	p.cancelTickets()

	// Operations that are not logged yet end with the interval. Their clients resend them.
	p.waitActive, p.waitMin, p.waitShards, p.waitReopen, p.parked = nil, nil, nil, nil, nil
	clear(p.queues)

	if !p.primary() {
		for _, e := range p.log.Entries() {
			e.Waiters = nil
			e.DropMuts()
		}
		// The new primary need not wait for the leases of an OSD that is alive to return them.
		if wasPrimary || couldRead && s.Role != acting.Member {
			p.leases.HandBack()
		}
	}
	switch s.Role {
	case acting.Primary:
		if p.incompleteAndAlone() && (p.awaitsMarkAsIncomplete() || len(p.o.env.Map.Awaited(cfg)) > 0) {
			p.standing.Forgot() // the copy stays incomplete, so a newer one refills it by copy
		} else {
			p.learner.End()
		}
		for _, e := range p.log.Uncommitted() {
			p.queueOf(e.Object).uncommitted++
		}
		if !p.incompleteMember() {
			p.peering.Start()
			p.tryActivate()
		}
	case acting.Member:
		p.learner.End()
	case acting.Learner:
		p.learner.Begin()
	}
	p.touch()
}

// incompleteMember reports whether the disk of a member has gone back to a time when the PG was being
// filled or deleted. Such a member takes no part in the PG, and leaves it (R10).
func (p *pg) incompleteMember() bool {
	if p.primary() && p.incompleteAndAlone() {
		return p.awaitsMarkAsIncomplete()
	}
	return !p.learner.Whole() && (p.primary() || p.set.Role == acting.Member)
}

// incompleteAndAlone reports whether such a member has become the last one.
func (p *pg) incompleteAndAlone() bool {
	return !p.learner.Whole() && !p.learner.Salvaged() && len(p.set.InSync) == 1
}

// awaitsMarkAsIncomplete reports whether the PG lacks the mark that such a last member needs. Its log says
// nothing about its objects, so by that mark every former member is newer (R13).
func (p *pg) awaitsMarkAsIncomplete() bool {
	counts := func(f clustermap.Former) bool { return p.o.env.Map.LacksMark(p.set.PGConfig, f, wire.Version{}) }
	return p.incompleteAndAlone() && slices.ContainsFunc(p.set.Former, counts)
}

// tryActivate begins to serve once all members are reconciled and the lease that this OSD granted
// to an earlier primary has ended (§6.5, R7).
func (p *pg) tryActivate() {
	if p.set.Active || p.incompleteMember() || !p.peering.Done() || !p.standing.EnsureMark() || p.o.rules.awaitsGrant(p) {
		return
	}
	p.set.Active = true
	p.peering.Activated()
	p.leases.Use()
	p.advance(wire.NoOSD)
	p.resumeWaiting()
	p.touch()
}

// resumeWaiting runs the operations that have waited for an active interval, unless the PG is outdated.
// That can end within the interval, when the operator removes an OSD.
func (p *pg) resumeWaiting() {
	if len(p.waitActive) == 0 || p.standing.Outdated() {
		return
	}
	wait := p.waitActive
	p.waitActive = nil
	for _, q := range wait {
		p.enqueue(q)
	}
}

// tick drives the PG's timeouts and background work.
func (p *pg) tick() {
	if p.incompleteMember() {
		if !p.learner.Salvaged() { // the store has reported that
			p.standing.Forgot()
		}
		if len(p.set.InSync) > 1 {
			p.set.ProposeLeave("osd.%d has forgotten a part of its copy", p.o.cfg.ID)
		} else if p.primary() && p.awaitsMarkAsIncomplete() {
			p.set.ProposeAlone(wire.Version{})
		}
		return
	}
	switch p.set.Role {
	case acting.None:
		p.deleteTick()
	case acting.Learner:
		p.learner.Tick()
	case acting.Member:
		if p.leases.ReadDue() {
			p.wantRead()
		}
	case acting.Primary:
		if !p.set.Active {
			p.peering.Tick()
			p.tryActivate()
		}
		if p.set.Active {
			p.activeTick()
		}
		p.members.Converge()
	}
}

// announceCommitted serves all PGs in one tick, so that their transactions share a commit.
func (o *OSD) announceCommitted() {
	if o.cfg.AnnounceNs == 0 || o.env.Now < o.announceAt {
		return
	}
	o.announceAt = o.env.Now + o.cfg.AnnounceNs
	for _, p := range o.order {
		if p.set.Active {
			p.sender.AnnounceCommitted()
		}
	}
}

func (p *pg) activeTick() {
	p.resumeWaiting()
	if !p.set.BelowMinSize() && !p.standing.Outdated() && p.standing.TakeCut() {
		p.appendEntry(p.log.Blank(p.set.Interval))
	}
	if p.leases.AnyLent() {
		p.advance(wire.NoOSD)
	}
	p.repairs.Tick()
	p.scrubs.Tick()
	p.coder.Tick()
	if p.mayHaveMarks() {
		p.lostCount.Begin()
	}
	for _, q := range p.set.Peers {
		if q.Confirmed && q.Acked != p.log.Last() {
			p.sender.ProbeIfLate(q)
			p.members.DropIfSilent(q)
		}
	}
	if len(p.parked) > 0 {
		p.o.wantLeases = p.o.wantLeases || !p.leases.Valid()
		p.members.DropUnleased(p.parked[0].queue[0].at)
		p.runParked()
	}
}
