package osd

import (
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// read answers a read on the primary (§5). It returns false if the operation must wait.
func (p *pg) read(q *op) bool {
	o := p.o
	if o.rules.readWaits(p, q.msg.Object) {
		q.why = whyWrite
		return false
	}
	if !p.leases.Valid() {
		q.why = whyLease
		o.wantLeases = true
		return false
	}
	if p.awaitsRepair(q) {
		return false
	}
	if q.msg.Ops[0].Kind == wire.ObjUnreadable {
		return p.readUnreadable(q)
	}
	if p.readsLayers(q.msg) {
		return p.readLayers(q)
	}
	o.env.Stats.Reads++
	objects, view := p.objectsFor(q)
	x := p.execRead(q, objects)
	if needsShards(view) {
		return p.referToHolders(q, &x) || p.fetchAside(q, view)
	}
	p.metMarks = p.metMarks || x.Lost
	if x.Errno == object.EIO && !x.Lost && !lacksShards(view) && p.repairs.Repair(q.msg.Object) {
		q.why = whyHeal
		return false
	}
	p.answerRead(q, &x)
	return true
}

// readHere answers a read on a member (§11). It returns false if the client must ask the primary.
// Every member has acknowledged what is committed, so an object without uncommitted entries here
// is in its newest committed state.
func (p *pg) readHere(q *op) bool {
	e, name := &p.o.env, q.msg.Object
	if !p.leases.MayRead(q.msg.Epoch) || p.o.rules.memberRefuses(p, name) {
		p.wantRead()
		return false
	}
	objects, view := p.objectsFor(q)
	x := p.execRead(q, objects)
	if needsShards(view) && p.referToHolders(q, &x) {
		e.Stats.MemberReads++
		return true
	}
	if needsShards(view) || lacksShards(view) { // only the primary reads shards
		return false
	}
	if x.Errno == object.EIO && !x.Lost {
		p.repairs.Report(name)
		return false
	}
	e.Stats.MemberReads++
	p.answerRead(q, &x)
	return true
}

// awaitsRepair keeps an operation that has met damage from reading it again before the repair ends.
func (p *pg) awaitsRepair(q *op) bool { return q.why == whyHeal && p.repairs.Repairing(q.msg.Object) }

// execRead runs a read. If it has just failed outside the core and the object is still the same,
// the result is EIO: a disk may take seconds for each attempt at a bad sector.
func (p *pg) execRead(q *op, objects *object.Collection) object.Result {
	f := q.failed
	q.failed = nil
	if f != nil && f.repairs == p.o.env.Stats.Healed {
		if st, ok := p.objects.Stat(q.msg.Object); ok && st.Version == f.r.Version {
			x := object.Result{Before: st, Errno: object.EIO, Results: make([]wire.ObjResult, len(q.msg.Ops))}
			x.Results[0].Errno = object.EIO
			return x
		}
	}
	if q.overtaken {
		return objects.Exec(q.msg.Object, q.msg.Ops, object.ReadStarted)
	}
	return objects.Exec(q.msg.Object, q.msg.Ops, object.ReadLate)
}

func (p *pg) answerRead(q *op, x *object.Result) {
	if len(x.Deferred) > 0 {
		p.fetch(q, x)
		return
	}
	o := p.o
	o.reply(q, &wire.OSDReply{Errno: x.Errno, Version: x.Before.Version, Ops: x.Results}, x.Data...)
	o.eff.Replies[len(o.eff.Replies)-1].Own = onlyReads(q.msg.Ops)
	p.readDone(q)
}

// onlyReads reports whether all data of the reply is in buffers that were allocated for it.
func onlyReads(ops []wire.ObjOp) bool {
	for i := range ops {
		if ops[i].Kind != wire.ObjRead {
			return false
		}
	}
	return true
}
