package osd

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// What an OSD shows of the operations under way, so that no wait is without an owner, and of
// those that took long.

// Reasons why an op has no version yet; op.why is one of them.
const (
	whyMap     = "map"
	whyPeering = "peering"
	whyMinSize = "min_size"
	whyWrite   = "an uncommitted write"
	whyLease   = "a lease"
	whyHeal    = "a good copy of a damaged object"
	whyDisk    = "disk"
	whyShards  = "shards"
	whyClosed  = "closed"
	whyBacklog = "backlog"
)

// OpState is an operation that was not answered yet.
type OpState struct {
	Client  string   `json:"client"`
	Tid     uint64   `json:"tid"`
	PG      string   `json:"pg"`
	Object  string   `json:"object"`
	Writes  bool     `json:"writes"`
	Stage   string   `json:"stage"` // map, peering, closed, min_size, queue, backlog, lease, heal, disk, shards, log, replica
	SinceMs int64    `json:"since_ms"`
	On      []WaitOn `json:"on"`
}

// WaitOn is one owner of such a wait.
type WaitOn struct {
	Kind string     `json:"kind"` // osd, monitors, store, op
	OSD  wire.OSDID `json:"osd"`  // -1: not an OSD
	Text string     `json:"text"`
}

// Ops lists the operations under way, PG by PG, at most max.
func (o *OSD) Ops(now int64, max int) []OpState {
	if now > o.env.Now {
		o.env.Now = now
	}
	out := []OpState{}
	add := func(q *op, stage string, on []WaitOn) {
		if len(out) < max {
			out = append(out, OpState{Client: q.inst.String(), Tid: uint64(q.tid), PG: q.msg.PG.String(), Object: q.msg.Object, Writes: q.muts,
				Stage: stage, SinceMs: o.waitedMs(q.at, q.resumedAt), On: on})
		}
	}
	for _, q := range o.waitMap {
		add(q, "map", []WaitOn{{"monitors", wire.NoOSD, fmt.Sprintf("the monitors for map epoch %d; osd.%d has %d", q.msg.Epoch, o.cfg.ID, o.env.Map.Epoch)}})
	}
	for _, id := range o.fetchIDs() {
		add(o.fetches[id].q, "disk", []WaitOn{{"store", o.cfg.ID, fmt.Sprintf("osd.%d's disk", o.cfg.ID)}})
	}
	for _, p := range o.order {
		for _, q := range p.waitActive {
			add(q, "peering", p.peeringOn())
		}
		for _, q := range p.waitReopen {
			add(q, whyClosed, []WaitOn{{"op", wire.NoOSD, fmt.Sprintf("`capstan damage repair`, because pg %v was given up", p.id)}})
		}
		for _, q := range p.waitMin {
			add(q, "min_size", p.missingMembers())
		}
		for _, q := range p.waitShards {
			add(q, "shards", p.shardsOn(q.msg.Object))
		}
		for _, ob := range p.parked {
			for i, q := range ob.queue {
				switch {
				case ob.queue[0].waitsForRoom():
					add(q, whyBacklog, p.backlogOn(ob.queue[0]))
				case i > 0:
					add(q, "queue", []WaitOn{{"op", wire.NoOSD, fmt.Sprintf("the ops before it on %q, the first of %v", ob.name, ob.queue[0].inst)}})
				case q.why == whyLease:
					add(q, "lease", p.leasesOn())
				case q.why == whyHeal:
					add(q, "heal", p.healOn(ob.name))
				case q.why == whyShards:
					add(q, "shards", p.shardsOn(ob.name))
				case q.why == whyDisk:
					add(q, "disk", []WaitOn{{"store", o.cfg.ID, fmt.Sprintf("osd.%d to read the object for a copy", o.cfg.ID)}})
				default:
					add(q, "queue", p.commitOn(p.log.Last()))
				}
			}
		}
		for _, e := range p.log.Uncommitted() {
			if len(e.Waiters) == 0 || len(out) >= max {
				continue
			}
			stage := "replica"
			if p.log.Durable().Less(e.Version) {
				stage = "log"
			}
			out = append(out, OpState{Client: e.Client.String(), Tid: uint64(e.Tid), PG: p.id.String(), Object: e.Object, Writes: true, Stage: stage,
				SinceMs: o.waitedMs(e.ArrivedAt, e.ResumedAt), On: p.commitOn(e.Version)})
		}
	}
	return out
}

// waitedMs counts anew when an operation leaves the backlog, so that load does not look like a hang.
func (o *OSD) waitedMs(arrivedAt, resumedAt int64) int64 {
	return (o.env.Now - max(arrivedAt, resumedAt)) / 1e6
}

// peeringOn names whom an inactive PG waits for.
func (p *pg) peeringOn() (out []WaitOn) {
	if p.standing.Outdated() {
		return []WaitOn{{"op", wire.NoOSD, p.standing.Explain()}}
	}
	if p.standing.LacksMark() && p.peering.Done() {
		return []WaitOn{{"monitors", wire.NoOSD, fmt.Sprintf("the monitors to mark pg %v as unconfirmed", p.id)}}
	}
	for _, q := range p.set.Peers {
		if !q.Learner && !q.Confirmed {
			out = append(out, WaitOn{"osd", q.ID, fmt.Sprintf("osd.%d (%s) to reconcile its log with osd.%d", q.ID, p.o.upText(q.ID), p.o.cfg.ID)})
		}
	}
	up := 0
	for _, m := range p.set.InSync {
		if p.o.env.Map.IsUp(m) {
			up++
		}
	}
	if up < p.set.Pool().MinSize { // the return of a member that was dropped helps as well
		for _, id := range p.o.env.Map.Wanted(p.id) {
			if !p.o.env.Map.OSDs[id].Up && p.set.Peer(id) == nil {
				out = append(out, WaitOn{"osd", id, fmt.Sprintf("osd.%d (down) to return: %d of the %d members that writes need are up", id, up, p.set.Pool().MinSize)})
			}
		}
	}
	if left := p.leases.GrantLeft(); left > 0 {
		out = append(out, WaitOn{"osd", p.o.cfg.ID, fmt.Sprintf("the lease that osd.%d gave to the primary before to run out in %d ms", p.o.cfg.ID, left/1e6)})
	}
	if len(out) == 0 {
		out = append(out, WaitOn{"store", p.o.cfg.ID, fmt.Sprintf("osd.%d's own store to finish what was submitted", p.o.cfg.ID)})
	}
	return out
}

func (o *OSD) upText(id wire.OSDID) string {
	switch d, ok := o.env.Map.OSDs[id]; {
	case !ok:
		return "unknown"
	case !d.Up:
		return "down"
	}
	return "up"
}

// missingMembers names the OSDs that a PG below min_size lacks.
func (p *pg) missingMembers() (out []WaitOn) {
	o := p.o
	seen := map[wire.OSDID]bool{}
	add := func(id wire.OSDID, why string) {
		if !seen[id] {
			seen[id] = true
			out = append(out, WaitOn{"osd", id, fmt.Sprintf("osd.%d, which is %s: %d of the %d members in sync that writes to pg %v need (min_size)", id, why, len(p.set.InSync), p.set.Pool().MinSize, p.id)})
		}
	}
	for _, m := range p.set.InSync {
		seen[m.ID] = true
	}
	for _, m := range p.set.Learners {
		why := "being filled"
		if q := p.set.Peer(m.ID); q != nil && !q.Confirmed {
			why = "up and has not begun to be filled"
		}
		if o.upText(m.ID) == "down" {
			why = "down"
		}
		add(m.ID, why)
	}
	for _, id := range o.env.Map.OSDIDs() {
		if d := o.env.Map.OSDs[id]; !d.Up && d.In {
			add(id, "down")
		}
	}
	for _, id := range p.members.Up() {
		add(id, o.upText(id)+" and to be added by the monitors")
	}
	if len(out) == 0 {
		out = append(out, WaitOn{"monitors", wire.NoOSD, fmt.Sprintf("the monitors: pg %v has %d of %d members and no OSD is left to be one", p.id, len(p.set.InSync), p.set.Pool().MinSize)})
	}
	return out
}

// leasesOn names the members whose lease a read waits for.
func (p *pg) leasesOn() (out []WaitOn) {
	for _, q := range p.set.Peers {
		if !q.Learner && p.leases.Until(q) <= p.o.env.Now {
			out = append(out, WaitOn{"osd", q.ID, fmt.Sprintf("osd.%d (%s) to grant a read lease", q.ID, p.o.upText(q.ID))})
		}
	}
	if len(out) == 0 {
		out = append(out, WaitOn{"op", wire.NoOSD, "its turn"})
	}
	return out
}

// healOn names who was asked for a good copy.
func (p *pg) healOn(name string) []WaitOn {
	id, ok := p.repairs.Asked(name)
	if !ok {
		return []WaitOn{{"op", wire.NoOSD, "its turn"}}
	}
	return []WaitOn{{"osd", id, fmt.Sprintf("osd.%d (%s) to send its copy of %q: osd.%d's is damaged", id, p.o.upText(id), name, p.o.cfg.ID)}}
}

// commitOn names whose log lacks version v.
func (p *pg) commitOn(v wire.Version) (out []WaitOn) {
	if p.log.Durable().Less(v) {
		out = append(out, WaitOn{"store", p.o.cfg.ID, fmt.Sprintf("osd.%d's own log to be on disk", p.o.cfg.ID)})
	}
	for _, q := range p.set.Peers {
		if p.set.Counts(q) && q.Acked.Less(v) {
			out = append(out, WaitOn{"osd", q.ID, fmt.Sprintf("osd.%d (%s) to acknowledge%s", q.ID, p.o.upText(q.ID), p.o.silenceText(q.ID))})
		}
	}
	if len(out) == 0 && p.set.BelowMinSize() {
		out = p.missingMembers()
	}
	if len(out) == 0 {
		out = append(out, WaitOn{"op", wire.NoOSD, "the write before it"})
	}
	return out
}

// Latency is how long operations took at the primary, from their arrival to the answer.
type Latency struct{ Reads, Writes watch.Hist }

// SlowOp is an operation that took longer than Config.SlowNs, and whom it waited for.
type SlowOp struct {
	What, For, Stage, Owner string
	TookNs                  int64
}

// maxSlow bounds the slow operations of one step: a PG that comes back answers thousands.
const maxSlow = 32

func (o *OSD) late(what, object string, pg wire.PGID, inst wire.Instance, tid wire.Tid, took int64, stage, owner string) {
	if len(o.eff.Slow) < maxSlow {
		o.eff.Slow = append(o.eff.Slow, SlowOp{What: fmt.Sprintf("%s of %q in pg %v", what, object, pg), For: fmt.Sprintf("%v tid %d", inst, tid), Stage: stage, Owner: owner, TookNs: took})
	}
}

// readDone notes an answered read.
func (p *pg) readDone(q *op) {
	o := p.o
	took := o.env.Now - q.at
	o.latency.Reads.Add(took)
	if o.cfg.SlowNs == 0 || took < o.cfg.SlowNs {
		return
	}
	stage, owner := "queue", fmt.Sprintf("osd.%d", o.cfg.ID)
	switch q.why {
	case whyLease, whyHeal:
		stage, owner = "lease", p.memberNames()
		if q.why == whyHeal {
			stage = "heal"
		}
	case whyWrite:
		owner = "a write of the same object that was not committed"
	case whyPeering, whyMap:
		stage, owner = q.why, p.newMembers()
	case whyDisk:
		stage = q.why
	case whyShards:
		stage, owner = q.why, "the holders of its shards"
	}
	o.late("read", q.msg.Object, p.id, q.inst, q.tid, took, stage, owner)
}

// writeDone notes a committed write whose client waits; cause says whose word was the last.
func (p *pg) writeDone(e *pglog.Entry, cause wire.OSDID) {
	o := p.o
	took := o.env.Now - e.ArrivedAt
	o.latency.Writes.Add(took)
	if o.cfg.SlowNs == 0 || took < o.cfg.SlowNs {
		return
	}
	stage, owner := "log", fmt.Sprintf("osd.%d's own log", o.cfg.ID)
	switch {
	case e.LoggedAt-e.ArrivedAt > took/2:
		stage, owner = "queue", "ops of the same object before it"
		switch e.WaitedFor {
		case "", whyWrite:
		case whyBacklog:
			stage, owner = whyBacklog, "earlier writes to the same disks"
		case whyHeal:
			stage, owner = "heal", p.memberNames()
		case whyShards:
			stage, owner = whyShards, "the holders of its shards"
		case whyDisk:
			stage, owner = whyDisk, fmt.Sprintf("osd.%d", o.cfg.ID)
		default:
			stage, owner = e.WaitedFor, p.newMembers()
		}
	case cause != o.cfg.ID && cause != wire.NoOSD:
		stage, owner = "replica", fmt.Sprintf("osd.%d", cause)
	case cause == wire.NoOSD:
		stage, owner = "peering", p.newMembers()
	}
	o.late("write", e.Object, p.id, e.Client, e.Tid, took, stage, owner)
}

// newMembers is the owner of a wait for peering. Those who are members now are not to blame: who left, or came, is.
func (p *pg) newMembers() string {
	return fmt.Sprintf("its PG was moving to other OSDs, as it does when one joins or fails; it is now on osd.%d and %s",
		p.o.cfg.ID, p.memberNames())
}

func (p *pg) memberNames() string {
	var s []string
	for _, q := range p.set.Peers {
		s = append(s, fmt.Sprintf("osd.%d", q.ID))
	}
	slices.Sort(s)
	return fmt.Sprint(s)
}

// Latency shows the durations so far.
func (o *OSD) Latency() *Latency { return &o.latency }

// PGCounts counts the PGs here by role and state.
func (o *OSD) PGCounts() map[string]int {
	n := map[string]int{"primary_active": 0, "primary_waiting": 0, "member": 0, "learner": 0, "none": 0}
	for _, p := range o.order {
		switch {
		case p.set.Role == acting.Primary && p.set.Active:
			n["primary_active"]++
		case p.set.Role == acting.Primary:
			n["primary_waiting"]++
		default:
			n[p.set.Role.String()]++
		}
	}
	return n
}

// Missing counts the objects that PGs being filled here still lack, as far as they are listed.
func (o *OSD) Missing() (n int) {
	for _, p := range o.order {
		n += p.learner.Missing()
	}
	return n
}

// InFlight counts the operations under way.
func (o *OSD) InFlight() int {
	n := len(o.waitMap) + len(o.fetches)
	for _, p := range o.order {
		n += len(p.waitActive) + len(p.waitMin) + len(p.waitShards) + len(p.waitReopen)
		for _, ob := range p.parked {
			n += len(ob.queue)
		}
		if p.primary() {
			n += len(p.log.Uncommitted())
		}
	}
	return n
}
