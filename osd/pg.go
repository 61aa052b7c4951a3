package osd

import (
	"fmt"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/coder"
	"github.com/capstan-fs/capstan/osd/internal/deletion"
	"github.com/capstan-fs/capstan/osd/internal/lease"
	"github.com/capstan-fs/capstan/osd/internal/lostcount"
	"github.com/capstan-fs/capstan/osd/internal/membership"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/reconcile"
	"github.com/capstan-fs/capstan/osd/internal/recovery"
	"github.com/capstan-fs/capstan/osd/internal/repair"
	"github.com/capstan-fs/capstan/osd/internal/replication"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/osd/internal/scrub"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// pg connects the components of one placement group, and queues its clients' operations.
type pg struct {
	o     *OSD
	id    wire.PGID
	dirty bool // it is in OSD.dirty

	set      *acting.Set
	log      *pglog.Log
	standing *reconcile.Standing
	objects  *object.Collection
	holds    *object.Holds
	disk     *sched.Lane
	claim    *space.Claim
	leases   *lease.Leases
	repairs  *repair.Repairer
	scrubs   *scrub.Scrubber
	release  *deletion.Release
	deleter  *deletion.Deleter
	coder    *coder.Coder

	// The primary's side.
	members   *membership.Manager
	sender    *replication.Primary
	peering   *reconcile.Primary
	source    *recovery.Source
	lostCount *lostcount.Counter
	admitted  []admittedWrite // oldest first
	metMarks  bool            // a listing or a read has met lost data

	// The side of members and learners.
	receiver   *replication.Replica
	reconciler *reconcile.Replica
	learner    *recovery.Learner

	// Operations that wait (op.go).
	queues     map[string]*objectQueue
	parked     []*objectQueue // those with operations, oldest first
	waitActive []*op
	waitMin    []*op
	waitShards []*op
	waitReopen []*op

	pgNum     uint32 // of the pool, when this PG was created or last split
	numStored bool   // the store has pgNum, and so has the PG
	removed   bool   // its pool is gone (delete.go)
}

func newPG(o *OSD, id wire.PGID) *pg {
	e := &o.env
	p := &pg{o: o, id: id, pgNum: e.Map.Pools[id.Pool].PGNum, queues: map[string]*objectQueue{}}
	set, log := acting.New(e, id, p.propose), pglog.New(e, id, p.submit)
	p.disk = o.disk.NewLane(log.WhenStored)
	p.holds = object.NewHolds(p.runParked)
	objects := object.NewCollection(e, newObjectStore(o.store), p.disk, p.holds, id, o.cfg.Buffer, p.busyObjects)
	p.set, p.log, p.objects, p.claim = set, log, objects, o.space.NewClaim(p.hasAllReplicas, set.BelowMinSize)
	p.standing = reconcile.NewStanding(e, set, log)
	p.leases = lease.New(e, set)
	p.repairs = repair.New(e, repair.Deps{Set: set, Log: log, Objects: objects,
		TakeSpace: o.space.Take, Busy: p.busy, Retry: p.runParked})
	p.scrubs = scrub.New(e, scrub.Deps{Set: set, Log: log, Objects: objects, Repairer: p.repairs,
		Disk: p.disk, TakeSpace: p.claim.Take, Busy: p.busy})
	p.release = deletion.NewRelease(e, set, log)
	p.deleter = deletion.New(deletion.Deps{Disk: p.disk, Objects: objects, Submit: log.Submit,
		Allowed: p.mayDelete, Keeps: p.release.Keeps, Emptied: p.emptied})
	p.coder = p.newCoder()
	p.repairs.Shards = p.coder
	p.scrubs.Shards = p.coder

	p.lostCount = lostcount.New(objects, p.disk)
	p.members = membership.New(e, set, log, p.leases, o.progress)
	p.sender = replication.NewPrimary(e, set, log)
	p.peering = reconcile.NewPrimary(e, set, log, p.standing, objects, p.repairs.Unfound)
	p.source = recovery.NewSource(e, recovery.SourceDeps{Set: set, Log: log, Objects: objects, Disk: p.disk,
		Repair:       p.repairs.Repair,
		HasForgotten: p.standing.HasForgotten,
		Restarted:    p.sender.Restarted})

	ack := func() { p.receiver.Ack() }
	p.learner = recovery.NewLearner(e, recovery.LearnerDeps{Set: set, Log: log, Objects: objects,
		Disk: p.disk, Window: &o.window, Space: p.claim.ForLearner(), TakeCopy: p.claim.TakeCopy, Ack: ack})
	p.reconciler = reconcile.NewReplica(e, reconcile.ReplicaDeps{Set: set, Log: log, Standing: p.standing, Objects: objects,
		TakeSpace: p.claim.Take, Wake: p.touch, Ack: ack, Recover: p.learner.Recover})
	p.receiver = replication.NewReplica(e, replication.ReplicaDeps{Set: set, Log: log, Objects: objects,
		Space: p.claim, Fullness: o.space.Fullness, NearFull: o.space.NearFull,
		Reconciler: p.reconciler, Learner: p.learner,
		GrantLease: p.leases.Grant, Wake: p.touch})
	p.seedBugs()
	return p
}

// load reads a PG from the store at start.
func (o *OSD) load(id wire.PGID) error {
	p := o.get(id)
	l := o.store.Log(id)
	var entries []*pglog.Entry
	for _, r := range l.Recs {
		e, err := pglog.Decode(r.Rec)
		if err != nil {
			return fmt.Errorf("log entry %v: %w", r.Version, err)
		}
		entries = append(entries, e)
	}
	p.pgNum, p.numStored = DividedFor(o.store, id), true
	meta := func(prefix string) []wire.KV { return o.store.Meta(id, prefix) }
	if err := p.learner.Load(meta(recovery.StateKey)); err != nil {
		return err
	}
	if p.pgNum <= id.Num && (p.pgNum != 0 || !p.learner.Salvaged()) {
		return fmt.Errorf("record %q says %d", pgNumKey, p.pgNum)
	}
	if err := p.log.Load(l.Tail, l.Committed, entries, meta); err != nil {
		return err
	}
	p.repairs.Load(meta(repair.ListKey))
	p.scrubs.Load(meta(scrub.RecordKey))
	p.coder.Load(meta(coder.CheckedKey))
	return nil
}

func (p *pg) primary() bool { return p.set.Role == acting.Primary }

// hasAllReplicas reports whether a learner would only move the PG, and add no protection.
func (p *pg) hasAllReplicas() bool { return len(p.set.InSync) >= p.set.Pool().Size }

// touch has flush called after the current batch of events.
func (p *pg) touch() {
	if !p.dirty {
		p.dirty = true
		p.o.dirty = append(p.o.dirty, p)
	}
}

// flush sends new entries to the replicas, or an acknowledgement to the primary.
func (p *pg) flush() {
	switch p.set.Role {
	case acting.Primary:
		p.sender.Flush()
	case acting.Member, acting.Learner:
		p.receiver.Flush()
	}
}

func (p *pg) propose(x acting.Proposal) {
	p.o.eff.Proposals = append(p.o.eff.Proposals, Proposal{PG: p.id, Expected: p.set.Interval,
		InSync: x.InSync, Primary: p.o.cfg.ID, Learners: x.Learners, Reason: x.Reason, Silent: x.Silent,
		Alone: x.Alone, Compared: x.Compared, Partial: x.Partial})
}

// submit hands the log's transaction number seq to the store.
func (p *pg) submit(t *pglog.Txn, seq uint64) {
	if t.RemovePG {
		p.numStored = false
	} else if !p.numStored {
		t.Meta = append(t.Meta, pgNumKV(p.pgNum))
		p.numStored = true
	}
	p.o.space.Submitted()
	p.o.startFetches()
	id, stored := p.id, p.o.cfg.Stored
	p.o.store.Submit(storeTxn(id, t), func(err error) { stored(id, seq, err) })
}

func (p *pg) stored(seq uint64) {
	if since, forClients := p.log.Stored(seq); forClients {
		p.o.disk.ClientIO(sched.Commit, since)
	}
	switch p.set.Role {
	case acting.Primary:
		p.releaseRoom(p.o.cfg.ID, p.log.Durable())
		p.advance(p.o.cfg.ID)
	case acting.Member, acting.Learner:
		p.receiver.Ack()
		p.learner.Settle()
	}
}

func (p *pg) walk() {
	p.log.Check()
	if !p.primary() {
		return
	}
	n, direct := 0, 0
	for _, ob := range p.queues {
		n += ob.uncommitted
		if len(ob.queue) > 0 && ob.queue[0].direct != nil {
			direct++
		}
		if ob.uncommitted <= 0 && len(ob.queue) == 0 {
			must.Holdf(false, "%v: idle object %q kept", p, ob.name)
		}
	}
	if have := p.coder.DirectWrites(); have > direct {
		must.Holdf(false, "%v: %d direct writes for %d operations", p, have, direct)
	}
	if have := len(p.log.Uncommitted()); n != have {
		must.Holdf(false, "%v: %d uncommitted entries counted, %d in the log", p, n, have)
	}
}

func (p *pg) String() string { return p.set.String() }
