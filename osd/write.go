package osd

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/coder"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/space"
	"github.com/capstan-fs/capstan/wire"
)

// write runs a mutating operation on the newest state and logs its result (§4.3). It returns false
// if the operation must wait, for room, for damaged data or for a copy of its object.
func (p *pg) write(q *op) bool {
	if p.awaitsRepair(q) || p.repairs.DelaysWrites(q.msg.Object) {
		q.why = whyHeal
		return false
	}
	if p.holds.Held(q.msg.Object) {
		q.why = whyDisk
		return false
	}
	if !p.admit(q) {
		q.why = cmp.Or(q.why, whyBacklog) // withLayers goes by an earlier reason
		return false
	}
	x, view, ready := p.execWrite(q)
	if !ready || !p.admitDamage(q, &x, view) {
		return false
	}
	changes, ready := p.planWrite(q, &x, view != nil)
	if !ready {
		return false
	}
	p.logChanges(q, &x, changes)
	p.logWrite(q, &x)
	return true
}

// held reports whether changes to an object must wait, for a copy or for a repair.
func (p *pg) held(name string) bool { return p.holds.Held(name) || p.repairs.DelaysWrites(name) }

// execWrite computes an operation's result and its steps, and changes nothing. The view is nil unless
// the object has coded blocks. It reports false if shards must be fetched first.
func (p *pg) execWrite(q *op) (x object.Result, view *object.View, ready bool) {
	objects, view := p.objectsFor(q)
	x = objects.Exec(q.msg.Object, q.msg.Ops, object.ReadNow)
	if needsShards(view) {
		p.fetchShards(q, view)
		return x, view, false
	}
	if q.msg.Flags&wire.OSDExisting != 0 && !x.Existed {
		x.Errno, x.Muts = cmp.Or(x.Errno, object.ENOENT), nil
	}
	return x, view, true
}

// admitDamage fails a result with EIO if it builds on data that cannot be had. It reports false if the
// operation must wait for a repair instead.
func (p *pg) admitDamage(q *op, x *object.Result, view *object.View) bool {
	switch name := q.msg.Object; {
	case lacksShards(view):
		x.Errno, x.Muts = object.EIO, nil
	case !p.meetsDamage(name, x, p.nextVersion()):
	case p.busy(name): // no replica is sure to have the newest state
		q.why = whyWrite
		return false
	case p.repairs.Repair(name):
		q.why = whyHeal
		return false
	case x.Errno != 0 || !object.OnlyShortens(x.Muts): // the block at the new end just stays damaged
		x.Errno, x.Muts = object.EIO, nil
	}
	return true
}

// planWrite fits the steps to snapshots and to erasure coding, and returns the changes that must be
// logged ahead of them. It reports false while it waits for shards or for the disk.
func (p *pg) planWrite(q *op, x *object.Result, coded bool) (changes []layers.Change, ready bool) {
	blocks, ready := p.encodeDirectly(q, x)
	if !ready {
		return nil, false
	}
	changes, ready = p.planLayers(q, x)
	if !ready {
		return nil, false
	}
	if blocks != nil && x.Errno == 0 {
		x.Muts = withoutData(x.Muts, blocks.Size)
	}
	changes, ready = p.adaptToShards(q, x, coded, changes)
	if !ready {
		return nil, false
	}
	p.installDirect(q, x, blocks)
	return changes, true
}

// logChanges logs those changes, each as an entry of its own.
func (p *pg) logChanges(q *op, x *object.Result, changes []layers.Change) {
	for _, c := range changes {
		p.logOwn(c)
		if c.Name == q.msg.Object {
			x.Stored = versionAfter(p.log.Last(), c.Muts)
		}
		if q.msg.Ops[0].Kind == wire.ObjAcceptLoss {
			p.repairs.Replaced(c.Name)
		}
		if object.AddsSources(c) {
			p.repairs.Inherited(c.Name)
		}
	}
}

// logWrite logs the operation's own entry. The client is answered when that commits.
func (p *pg) logWrite(q *op, x *object.Result) {
	o := p.o
	o.env.Stats.Writes++
	if q.msg.Flags&wire.OSDResent != 0 {
		o.env.Stats.Resent++
	}
	e := p.newEntry(q, x, p.nextVersion())
	if o.cfg.Logged != nil {
		o.cfg.Logged(p.id, e.LogEntry)
	}
	p.keepTicket(q, e.Version)
	p.appendEntry(e)
}

func (p *pg) nextVersion() wire.Version {
	return wire.Version{Interval: p.set.Interval, N: p.log.Last().N + 1}
}

// versionAfter is that of an object to which entry v has applied muts.
func versionAfter(v wire.Version, muts []wire.ObjOp) wire.Version {
	if muts[len(muts)-1].Kind == wire.ObjRemove {
		return wire.Version{}
	}
	return v
}

// Goodbye drops a client's results from the dedup tables of the PGs that this OSD leads. An entry
// in the log makes the replicas do the same. See wire.OSDGoodbye.
func (o *OSD) Goodbye(client wire.Instance, m *wire.OSDGoodbye) {
	if !o.lives || o.env.Map.IsBlocklisted(client) {
		return
	}
	for _, p := range o.order {
		if p.set.Active && !p.set.BelowMinSize() {
			if e := p.log.Goodbye(client, m.Answered, p.set.Interval); e != nil {
				p.appendEntry(e)
			}
		}
	}
}

// appendEntry logs an entry, applies its change and has it replicated.
func (p *pg) appendEntry(e *pglog.Entry) {
	o, name := p.o, e.Object
	t := &pglog.Txn{}
	p.log.Append(t, e)
	p.queueOf(name).uncommitted++
	p.scrubs.Written(name)
	var before coder.Before
	marks := p.lostCount.Counts(name)
	if e.Changes() {
		before = p.coder.Changing(name)
		e.Muts = p.objects.WithHistory(name, e.Version, e.Muts, p.progress())
		c := e.Change()
		t.Objs = []object.Change{c}
		o.space.Spend(object.Growth(c.Muts))
		if c.Replace || c.Remove {
			p.repairs.Replaced(name)
		}
	}
	p.sender.Trim(t)
	p.log.Submit(t)
	p.coder.Changed(name, before)
	p.lostCount.Changed(name, marks)
	p.touch()
}

// progress says which versions of an object no replica of this interval can still stop at.
func (p *pg) progress() object.Progress {
	x := object.Progress{Committed: p.log.Committed(), Everywhere: p.log.Committed()}
	for _, q := range p.set.Peers {
		if q.Confirmed && q.Acked.Less(x.Everywhere) {
			x.Everywhere = q.Acked
		}
	}
	return x
}

// meetsDamage reports whether an operation reads damaged data, or overwrites a part of it.
func (p *pg) meetsDamage(name string, x *object.Result, after wire.Version) bool {
	if x.Errno != 0 || len(x.Muts) == 0 || !x.Existed {
		return x.Errno == object.EIO && !x.Lost
	}
	c := object.ChangeOf(name, after, x.Muts)
	return p.objects.Damaged(&c)
}

// newEntry records an operation's change and result as version v.
func (p *pg) newEntry(q *op, x *object.Result, v wire.Version) *pglog.Entry {
	h := &wire.LogEntry{Version: v, Prev: p.log.Last(), Object: q.msg.Object, Prior: x.Stored, After: x.Stored,
		Client: q.inst, Tid: q.tid, Oldest: min(q.msg.Oldest, q.tid), Errno: x.Errno, NOps: uint8(len(x.Results))}
	for i := range x.Results {
		if r := &x.Results[i]; r.Errno != 0 || r.DataLen != 0 || r.Size != 0 || r.More || len(r.Pairs) > 0 || r.Version != (wire.Version{}) {
			h.Results = x.Results
			break
		}
	}
	for _, d := range x.Data {
		h.ResData = append(h.ResData, d...)
	}
	if x.Errno == 0 && len(x.Muts) > 0 {
		h.After = versionAfter(v, x.Muts)
	}
	rec, err := wire.Append(nil, h)
	must.NoErr(err, "encode entry %v", v)
	e := &pglog.Entry{LogEntry: h, Rec: rec, Data: q.data, Waiters: []pglog.Waiter{q.waiter()},
		ArrivedAt: q.at, LoggedAt: p.o.env.Now, WaitedFor: q.why, ResumedAt: q.resumedAt}
	if e.Changes() {
		e.Muts = x.Muts
	}
	return e
}

// advance commits what it can (R4), answers the clients and resumes the operations that waited.
// Cause is the OSD whose acknowledgement or disk was the last to be awaited, if any.
func (p *pg) advance(cause wire.OSDID) {
	if !p.set.Active || p.set.BelowMinSize() || p.leases.BlocksCommit() {
		return
	}
	committed := p.sender.Commit()
	if len(committed) == 0 {
		return
	}
	woken := false
	for _, e := range committed {
		if p.o.cfg.Committed != nil {
			p.o.cfg.Committed(p.id, e.LogEntry)
		}
		if len(e.Waiters) > 0 {
			p.writeDone(e, cause)
		}
		for _, w := range e.Waiters {
			p.answer(w, e.LogEntry)
		}
		e.Waiters = nil
		ob := p.queues[e.Object]
		if ob.uncommitted--; ob.uncommitted == 0 {
			if len(ob.queue) == 0 {
				delete(p.queues, e.Object)
			} else {
				woken = true
			}
		}
	}
	p.sender.Release()
	if woken {
		p.runParked()
	}
}

// answer sends the recorded result.
func (p *pg) answer(w pglog.Waiter, h *wire.LogEntry) {
	r := &wire.OSDReply{Epoch: p.o.env.Map.Epoch, Errno: h.Errno, Version: h.Version, Ops: h.Results, LowSpace: p.fullness() != space.HasRoom}
	if r.Ops == nil && h.NOps > 0 {
		r.Ops = make([]wire.ObjResult, h.NOps)
	}
	var data [][]byte
	if len(h.ResData) > 0 {
		data = [][]byte{h.ResData}
	}
	p.o.eff.Replies = append(p.o.eff.Replies, Reply{Conn: ConnID(w.Conn), Tid: w.Tid, Msg: r, Data: data})
}

// fullness is that of the fullest replica that counts.
func (p *pg) fullness() space.Fullness {
	f := p.o.space.Fullness()
	for _, q := range p.set.Peers {
		if p.set.Counts(q) {
			f = max(f, p.o.space.Peer(q.ID))
		}
	}
	return f
}
