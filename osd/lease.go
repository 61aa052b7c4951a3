package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/wire"
)

// Package lease keeps the leases of each PG. This file sends the requests of all PGs that two
// OSDs share in one message.

// leaseBatch collects PGs by the OSD to be asked.
type leaseBatch struct {
	to  []wire.OSDID
	pgs map[wire.OSDID][]wire.PGInterval
}

func (b *leaseBatch) add(to wire.OSDID, s *acting.Set) {
	if b.pgs == nil {
		b.pgs = map[wire.OSDID][]wire.PGInterval{}
	}
	if b.pgs[to] == nil {
		b.to = append(b.to, to)
	}
	b.pgs[to] = append(b.pgs[to], wire.PGInterval{PG: s.PG, Interval: s.Interval})
}

// current returns the PG if this OSD is in that interval of it.
func (o *OSD) current(id wire.PGID, interval uint64) *pg {
	if p := o.pgs[id]; p != nil && p.set.Interval == interval {
		return p
	}
	return nil
}

// askLeases renews the leases that are in use.
func (o *OSD) askLeases(onlyExpired bool) {
	var b leaseBatch
	for _, p := range o.order {
		if !p.set.Active || !p.leases.InUse() && len(p.parked) == 0 {
			continue
		}
		for _, q := range p.set.Peers {
			if p.leases.Due(q, onlyExpired) {
				b.add(q.ID, p.set)
			}
		}
	}
	slices.Sort(b.to)
	for _, id := range b.to {
		o.eff.send(id, &wire.LeaseReq{Epoch: o.env.Map.Epoch, Sent: o.env.Now, PGs: b.pgs[id]})
	}
}

func (o *OSD) leaseReq(from wire.OSDID, inst wire.Instance, m *wire.LeaseReq) {
	o.wantEpoch(m.Epoch)
	g := &wire.LeaseGrant{Sent: m.Sent}
	for _, pi := range m.PGs {
		p := o.current(pi.PG, pi.Interval)
		if p != nil && p.set.Primary == from && (p.set.Role == acting.Member || p.set.Role == acting.Learner) {
			p.leases.Grant(inst)
			g.PGs = append(g.PGs, pi)
		}
	}
	if len(g.PGs) > 0 {
		o.eff.send(from, g)
	}
}

func (o *OSD) leaseGrant(from wire.OSDID, m *wire.LeaseGrant) {
	for _, pi := range m.PGs {
		if p := o.current(pi.PG, pi.Interval); p != nil {
			if q := p.set.Peer(from); q != nil {
				p.leaseFrom(q, m.Sent)
			}
		}
	}
}

// leaseFrom records a lease and resumes what waited for it.
func (p *pg) leaseFrom(q *acting.Peer, sentAt int64) {
	covered, extended := p.leases.Received(q, sentAt)
	if covered {
		p.members.ProposePending()
	}
	if extended && p.set.Active && len(p.parked) > 0 {
		p.runParked()
	}
}

// released takes back the leases of an OSD that has stepped down or left.
func (p *pg) released(from wire.Instance, m *wire.LeaseReleased) {
	if p.leases.Release(from, m) && p.primary() {
		p.tryActivate()
	}
	if p.leases.ReturnRead(wire.OSDID(from.Num), m.Interval) {
		p.advance(wire.NoOSD)
	}
}

// wantRead has the next Flush ask for a read lease.
func (p *pg) wantRead() {
	if p.leases.AskRead() {
		p.o.wantReads = append(p.o.wantReads, p)
	}
}

func (o *OSD) askReads() {
	var b leaseBatch
	for _, p := range o.wantReads {
		if p.set.Role == acting.Member {
			b.add(p.set.Primary, p.set)
		}
	}
	clear(o.wantReads)
	o.wantReads = o.wantReads[:0]
	for _, id := range b.to {
		o.eff.send(id, &wire.ReadLeaseReq{Epoch: o.env.Map.Epoch, Sent: o.env.Now, PGs: b.pgs[id]})
	}
}

func (o *OSD) onReadLeaseReq(from wire.OSDID, inst wire.Instance, m *wire.ReadLeaseReq) {
	o.wantEpoch(m.Epoch)
	r := &wire.ReadLease{Epoch: o.env.Map.Epoch, Sent: m.Sent}
	for _, pi := range m.PGs {
		p := o.current(pi.PG, pi.Interval)
		if p == nil || !p.set.Active || p.standing.Outdated() {
			continue
		}
		q := p.set.Peer(from)
		if q == nil || q.Learner || q.Instance != inst {
			continue
		}
		if ns := p.leases.Lend(q); ns > 0 {
			r.PGs = append(r.PGs, wire.PGRead{PG: p.id, Interval: pi.Interval, Ns: ns, Committed: p.log.Committed()})
		} else {
			o.wantLeases = true
		}
	}
	if len(r.PGs) > 0 {
		o.env.Stats.Lent += uint64(len(r.PGs))
		o.eff.send(from, r)
	}
}

func (o *OSD) onReadLease(from wire.OSDID, m *wire.ReadLease) {
	if m.Sent > o.env.Now {
		return
	}
	for _, r := range m.PGs {
		if p := o.current(r.PG, r.Interval); p != nil && p.set.Role == acting.Member && p.set.Primary == from {
			p.leases.ReceivedRead(m.Sent, r.Ns, m.Epoch)
			p.log.Commit(r.Committed)
		}
	}
}
