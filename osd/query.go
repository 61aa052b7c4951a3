package osd

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// PGState is what `pg query` shows of a PG at one OSD. Waits names everything that somebody
// waits for, and whom (L1).
type PGState struct {
	PG           string              `json:"pg"`
	OSD          wire.OSDID          `json:"osd"`
	Role         string              `json:"role"`
	Interval     uint64              `json:"interval"`
	Active       bool                `json:"active"`
	InSync       []clustermap.Member `json:"in_sync"`
	Learners     []clustermap.Member `json:"learners,omitempty"`
	Primary      wire.OSDID          `json:"primary"`
	Tail         string              `json:"log_tail"`
	Last         string              `json:"log_last"`
	Durable      string              `json:"durable"`
	Committed    string              `json:"committed"`
	LeaseGiven   int64               `json:"lease_given_ms,omitempty"` // how long it still runs
	Uncommitted  int                 `json:"uncommitted"`
	Parked       int                 `json:"parked_ops"`
	Objects      int                 `json:"objects"`
	Bytes        uint64              `json:"bytes"`           // of the store, that their data takes here
	PGNum        uint32              `json:"pg_num"`          // of the pool, that the PG is divided for here
	Missing      int                 `json:"missing_objects"` // here, or at a primary: in all that are being filled
	Filling      []Filling           `json:"filling,omitempty"`
	Healing      int                 `json:"healing_objects"`
	Healed       uint64              `json:"healed_objects"`
	Broken       int                 `json:"broken_objects"`         // no good copy is left, or nobody knows which is good
	BrokenNames  []string            `json:"broken_names,omitempty"` // the first of these
	Scrub        ScrubSum            `json:"scrub"`
	DedupClients int                 `json:"dedup_clients"` // whose results the PG remembers
	// DeepScrubbedAt is when the last deep scrub finished, in Unix seconds; 0: none has.
	DeepScrubbedAt int64    `json:"deep_scrubbed_at,omitempty"`
	ScrubOverdue   bool     `json:"scrub_overdue,omitempty"`
	Waits          []string `json:"waits,omitempty"`

	Coding *wire.CodingStat `json:"coding,omitempty"` // on the primary, if the pool has ever been erasure-coded
	// MarkedLost counts, on the primary, the objects with data that was lost when the PG was given up.
	MarkedLost uint64 `json:"marked_lost,omitempty"`
	// NewerOn lists the OSDs outside the in-sync set that have committed writes which this primary lacks.
	NewerOn []wire.OSDID `json:"newer_on,omitempty"`
	// Salvaged says that this OSD's store has lost a part of its copy.
	Salvaged bool `json:"salvaged,omitempty"`
	// Uncompared says that this primary's log has met no other since the OSD started.
	Uncompared bool `json:"uncompared,omitempty"`
	// Distrusted says that operations wait for a former member, because this disk has forgotten writes.
	Distrusted bool `json:"distrusted,omitempty"`
}

// Filling is a learner as its primary sees it.
type Filling struct {
	OSD     wire.OSDID `json:"osd"`
	How     string     `json:"how"`             // log, copy; empty: not begun
	Missing uint64     `json:"missing_objects"` // of which some may turn out to be there
}

// filling says how far learners are. By copy, names that were not compared yet count as missing.
func (p *pg) filling() (out []Filling) {
	for _, q := range p.set.Peers {
		if !p.set.Counts(q) {
			how, missing := p.source.Progress(q)
			out = append(out, Filling{OSD: q.ID, How: how, Missing: missing})
		}
	}
	return out
}

// Query reports all PGs, in order.
func (o *OSD) Query(now int64) []PGState {
	o.env.Now = max(o.env.Now, now)
	out := make([]PGState, 0, len(o.order))
	for _, p := range o.order {
		out = append(out, p.state())
	}
	return out
}

func (p *pg) state() PGState {
	o := p.o
	s := PGState{PG: p.id.String(), OSD: o.cfg.ID, Role: p.set.Role.String(), Interval: p.set.Interval, Active: p.set.Active, InSync: p.set.InSync,
		Learners: p.set.Learners, Primary: p.set.Primary, Tail: p.log.Tail().String(), Last: p.log.Last().String(), Durable: p.log.Durable().String(),
		Committed: p.log.Committed().String(), Uncommitted: len(p.log.Uncommitted()), Missing: p.learner.Missing(), Scrub: p.scrubSummary()}
	s.Healing, s.Healed = p.repairs.Counts()
	s.Objects, s.Bytes, s.PGNum = o.store.Count(p.id), o.store.Bytes(p.id), p.pgNum
	s.Broken, s.BrokenNames = p.repairs.Broken()
	s.Salvaged = p.learner.Salvaged()
	s.DedupClients = p.log.Clients()
	s.DeepScrubbedAt = p.scrubs.LastDeep() / 1e9
	if p.primary() {
		s.ScrubOverdue = p.scrubs.Overdue(o.cfg.ScrubNs)
		s.Filling, s.Coding = p.filling(), p.coder.Stat()
		s.NewerOn = p.standing.NewerOn()
		s.Uncompared = p.standing.Uncompared()
		s.Distrusted = p.standing.Distrusted()
		s.MarkedLost = p.lostCount.Count()
		for _, f := range s.Filling {
			s.Missing += int(f.Missing)
		}
	}
	if left := p.leases.GrantLeft(); left > 0 {
		s.LeaseGiven = left / 1e6
	}
	wait := func(f string, a ...any) { s.Waits = append(s.Waits, fmt.Sprintf(f, a...)) }
	for _, ob := range p.parked {
		s.Parked += len(ob.queue)
		if len(ob.queue) > 0 {
			wait("object %q: %d ops of %v wait for %s", ob.name, len(ob.queue), ob.queue[0].inst, ob.queue[0].why)
		}
	}
	s.Parked += len(p.waitActive) + len(p.waitMin) + len(p.waitShards)
	switch p.set.Role {
	case acting.Member, acting.Learner:
		if p.set.Primary == wire.NoOSD {
			wait("no member is up to be primary: monitors")
		}
		if p.set.Role == acting.Learner && !p.learner.Started() {
			wait("osd.%d to start the copy", p.set.Primary)
		} else if p.learner.Missing() > 0 && (p.claim.Refused() || o.space.CopyRoom(1) == 0) {
			wait("room on osd.%d for %d objects of osd.%d", o.cfg.ID, p.learner.Missing(), p.set.Primary)
		} else if p.learner.Missing() > 0 {
			wait("%d objects of osd.%d", p.learner.Missing(), p.set.Primary)
		} else if p.claim.Refused() {
			wait("room on osd.%d for what osd.%d sends", o.cfg.ID, p.set.Primary)
		}
		return s
	case acting.None:
		return s
	}
	if !p.set.Active {
		for _, q := range p.set.Peers {
			if !q.Learner && !q.Confirmed {
				up := "up"
				if !o.env.Map.OSDs[q.ID].Up {
					up = "down"
				}
				wait("osd.%d (%s) to reconcile to %v", q.ID, up, p.log.Last())
			}
		}
		if p.standing.LacksMark() && p.peering.Done() {
			wait("monitors to mark the PG as unconfirmed")
		}
		if s.LeaseGiven > 0 {
			wait("the lease given to %v to run out in %d ms", p.leases.Holder(), s.LeaseGiven)
		}
	}
	if s.Salvaged && len(p.set.InSync) == 1 {
		wait("the operator: osd.%d is the last member, and has lost a part of its copy", o.cfg.ID)
	}
	if p.standing.Outdated() {
		wait("%s", p.standing.Explain())
	}
	if n := p.set.Pool().MinSize; len(p.set.InSync) < n {
		wait("min_size: %d of %d members in sync, %d writes wait", len(p.set.InSync), n, len(p.waitMin))
	}
	for _, q := range p.set.Peers {
		if f := o.space.Peer(q.ID); f != space.HasRoom && !q.Learner {
			wait("room on osd.%d: writes are refused", q.ID)
		}
		if p.set.Active && p.set.Counts(q) && q.Acked.Less(p.log.Last()) {
			wait("osd.%d to acknowledge (%v, last is %v)", q.ID, q.Acked, p.log.Last())
		}
		if p.set.Active && p.set.Counts(q) && p.leases.Until(q) <= o.env.Now && len(p.parked) > 0 {
			wait("osd.%d to grant a lease", q.ID)
		}
	}
	if p.set.Pending != nil {
		wait("monitors to add osd.%d", p.set.Pending.ID)
	}
	slices.Sort(s.Waits)
	return s
}
