package osd

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// Seeded bugs enter an OSD only through this file and those of the same name in its components. Each
// replaces a rule that the protocol calls, so production code has no branch for it.

// seedBugs installs faults in the OSD, in its PGs, and in those that it makes later.
func (o *OSD) seedBugs(f Fault) {
	o.cfg.Faults = f
	faults := env.Fault(f)
	o.space.SeedBugs(faults)
	o.holder.SeedBugs(faults)
	for _, p := range o.pgs {
		p.seedBugs()
	}
	if faults.Has(env.UUIDIgnored) {
		o.env.IsSelf = func(m clustermap.Member) bool { return m.ID == o.env.ID }
	}
	if faults.Has(env.NoBarrier) {
		o.rules.aheadOfMap = func(*wire.OSDOp) bool { return false }
	}
	if faults.Has(env.SplitUnchecked) {
		o.rules.pgOf = func(m *wire.OSDOp) wire.PGID { return m.PG }
	}
	if faults.Has(env.NoLeaseWait) {
		o.rules.awaitsGrant = func(*pg) bool { return false }
	}
	if faults.Has(env.ReadUncommitted) {
		o.rules.readWaits = func(*pg, string) bool { return false }
	}
	if faults.Has(env.MemberUncommitted) {
		o.rules.memberRefuses = func(*pg, string) bool { return false }
	}
	if faults.Has(env.AckAnyInterval) {
		o.rules.acksCount = func(*acting.Peer) bool { return true }
		o.rules.outdatedMsg = (*pg).acceptOutdated
	}
	if faults.Has(env.SplitNotAtomic) {
		o.rules.divide = func(p *pg, d *Split) bool {
			p.divideInMemory(d)
			if p.numStored {
				p.splitInPieces(d)
			}
			return true
		}
	}
}

func (p *pg) seedBugs() {
	components := []interface{ SeedBugs(env.Fault) }{p.log, p.objects, p.leases, p.repairs, p.scrubs, p.coder,
		p.members, p.sender, p.peering, p.source, p.learner, p.reconciler, p.receiver, p.standing, p.release}
	for _, c := range components {
		c.SeedBugs(env.Fault(p.o.cfg.Faults))
	}
}

// acceptOutdated is what FaultAckAnyInterval does: it counts and sends acks of earlier intervals.
func (p *pg) acceptOutdated(from wire.OSDID, msg wire.Message) {
	if a, ok := msg.(*wire.ReplAck); ok && p.primary() {
		p.onAck(from, a)
	}
	m, ok := msg.(*wire.Repl)
	if !ok || len(m.Entries) == 0 {
		p.refuseOutdated(from, msg)
		return
	}
	h := new(wire.LogEntry)
	must.NoErr(wire.Unmarshal(m.Entries[len(m.Entries)-1].Rec, h), "entry")
	p.o.eff.send(from, &wire.ReplAck{PG: p.id, Interval: m.Interval, Version: h.Version})
}

// splitInPieces is what FaultSplitNotAtomic does: a transaction for each part.
func (p *pg) splitInPieces(d *Split) {
	st, log := p.o.store, p.o.store.Log(p.id)
	ts := map[wire.PGID]*pglog.Txn{p.id: {Meta: d.Meta}}
	for _, id := range d.Into {
		ts[id] = &pglog.Txn{ResetLog: true, Trim: log.Tail, Append: p.log.Entries(), Committed: log.Committed, Meta: append(st.Meta(p.id, ""), d.Meta...)}
	}
	for _, ov := range st.ListObjects(p.id, "", 1<<20) {
		if to := d.Of(ov.Name); to != p.id {
			c := p.objects.Read(object.Want{Name: ov.Name})
			must.NoErr(c.Err, "%v: %q", p, ov.Name)
			ts[to].Objs = append(ts[to].Objs, object.Install(&c.ObjCopy))
			ts[p.id].Objs = append(ts[p.id].Objs, object.Change{Name: ov.Name, Remove: true})
		}
	}
	p.log.Submit(ts[p.id])
	for _, id := range d.Into {
		p.o.pgs[id].log.Submit(ts[id])
	}
}
