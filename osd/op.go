package osd

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/coder"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// op is a client's operation that has no version yet.
type op struct {
	conn   ConnID
	inst   wire.Instance
	tid    wire.Tid
	at     int64
	msg    *wire.OSDOp
	data   []byte // of the frame: msg's steps refer to it
	muts   bool
	why    string    // what it waits for, for people
	failed *fetching // its last read outside the core, if that met damage

	overtaken  bool // by a write, before its read outside the core began
	layers     *layerWork
	searches   int // repairs that it has begun for pieces that its layers must take
	shards     *shardFetch
	inspection *coder.Inspection
	direct     *coder.DirectWrite
	ticket     *throttle.Ticket[wire.Instance] // of a large write
	resumedAt  int64                           // when it left the backlog
}

func (q *op) waiter() pglog.Waiter { return pglog.Waiter{Conn: uint64(q.conn), Tid: q.tid} }

// objectQueue is the primary's state of an object with uncommitted entries or waiting operations.
type objectQueue struct {
	name        string
	uncommitted int
	queue       []*op
	parked      bool
}

func (p *pg) queueOf(name string) *objectQueue {
	ob := p.queues[name]
	if ob == nil {
		ob = &objectQueue{name: name}
		p.queues[name] = ob
	}
	return ob
}

// busy reports whether an object has uncommitted entries.
func (p *pg) busy(name string) bool {
	ob := p.queues[name]
	return ob != nil && ob.uncommitted > 0
}

// busyObjects yields those objects.
func (p *pg) busyObjects(yield func(string) bool) {
	for name, ob := range p.queues {
		if ob.uncommitted > 0 && !yield(name) {
			return
		}
	}
}

func (o *OSD) reply(q *op, m *wire.OSDReply, data ...[]byte) {
	m.Epoch = o.env.Map.Epoch
	o.eff.Replies = append(o.eff.Replies, Reply{Conn: q.conn, Tid: q.tid, Msg: m, Data: data})
}

// clientOp is §4.1: the barrier comes before anything else.
func (o *OSD) clientOp(q *op, data []byte, sums []uint32) {
	o.env.Stats.Ops++
	o.disk.ClientOp()
	if err := wire.CutOpData(q.msg.Ops, data); err != nil {
		o.reply(q, &wire.OSDReply{Errno: object.EINVAL})
		return
	}
	wire.CutSums(q.msg.Ops, 0, sums)
	for i := range q.msg.Ops {
		q.muts = q.muts || q.msg.Ops[i].Kind.Mutates()
	}
	q.data = data
	o.start(q)
}

func (o *OSD) start(q *op) {
	m := q.msg
	if !o.lives || o.rules.aheadOfMap(m) {
		q.why = whyMap
		o.waitMap = append(o.waitMap, q)
		o.wantEpoch(m.Epoch)
		return
	}
	if o.missedFence(q) || o.ofOtherHistory(q) {
		o.reply(q, &wire.OSDReply{Status: wire.OSDBlocklisted})
		return
	}
	if m.Shard != nil {
		o.readShard(q)
		return
	}
	p := o.pgs[m.PG]
	closed := q.inst.Kind != wire.KindTool && o.env.Map.Closed(m.PG)
	here := p != nil && p.set.Role == acting.Member && m.Flags&wire.OSDAnyMember != 0 && !q.muts && m.Snap == 0 && !closed
	if p == nil || !p.primary() && !here {
		o.reply(q, &wire.OSDReply{Status: wire.OSDWrong})
		return
	}
	if len(m.Object) == 0 || len(m.Object) > wire.MaxObjName || len(m.Ops) == 0 || len(m.Ops) > wire.MaxObjOps || q.muts && m.Snap != 0 {
		o.reply(q, &wire.OSDReply{Errno: object.EINVAL})
		return
	}
	if at := o.rules.pgOf(m); at != m.PG {
		if clustermap.SplitFrom(at.Num, m.PG.Num+1) == m.PG.Num { // aimed by a map from before a split
			o.reply(q, &wire.OSDReply{Status: wire.OSDWrong})
		} else {
			o.reply(q, &wire.OSDReply{Errno: object.EINVAL})
		}
		return
	}
	if here {
		switch {
		case o.env.Map.IsBlocklisted(q.inst):
			o.reply(q, &wire.OSDReply{Status: wire.OSDBlocklisted})
		case !p.readHere(q):
			o.env.Stats.MemberRefused++
			o.reply(q, &wire.OSDReply{Status: wire.OSDWrong})
		}
		return
	}
	if closed {
		q.why = whyClosed
		p.waitReopen = append(p.waitReopen, q)
		return
	}
	if !p.set.Active || p.standing.Outdated() {
		q.why = whyPeering
		p.waitActive = append(p.waitActive, q)
		return
	}
	p.enqueue(q)
}

// missedFence reports whether an op was sent under a map below the fence floor.
func (o *OSD) missedFence(q *op) bool {
	return o.env.Map.MissedFence(cmp.Or(q.msg.MapEpoch, q.msg.Epoch))
}

// ofOtherHistory reports whether an op was sent under a map of other monitors (R14).
func (o *OSD) ofOtherHistory(q *op) bool {
	return o.env.Map.Contradicts(cmp.Or(q.msg.MapEpoch, q.msg.Epoch), q.msg.MadeBy)
}

// enqueue runs the op now, or behind those that wait for the same object: otherwise a stream
// of writes would starve a read that waits for the last of them.
func (p *pg) enqueue(q *op) {
	ob := p.queues[q.msg.Object]
	if ob != nil && len(ob.queue) > 0 {
		ob.queue = append(ob.queue, q)
		return
	}
	if p.run(q) {
		return
	}
	p.o.env.Stats.Parked++
	ob = p.queueOf(q.msg.Object)
	ob.queue = append(ob.queue, q)
	p.park(ob)
}

func (p *pg) park(ob *objectQueue) {
	if !ob.parked {
		ob.parked = true
		p.parked = append(p.parked, ob)
	}
}

// run executes the op; false: it must wait, for a lease or an uncommitted entry of its object.
func (p *pg) run(q *op) bool {
	done := p.attempt(q)
	if done || !q.needsTicket() {
		q.cancelTicket()
	}
	return done
}

func (p *pg) attempt(q *op) bool {
	o := p.o
	if o.env.Map.IsBlocklisted(q.inst) {
		o.reply(q, &wire.OSDReply{Status: wire.OSDBlocklisted})
		return true
	}
	if o.missedFence(q) { // while it waited; the sender may have a newer map by now
		o.reply(q, &wire.OSDReply{Status: wire.OSDWrong})
		return true
	}
	h, retired := p.log.Result(q.inst, q.tid)
	if retired {
		return true // its client has the answer: a ghost of the network
	}
	p.leases.Use()
	if h != nil {
		o.env.Stats.DedupHits++
		if p.log.Committed().Less(h.Version) {
			upto := p.log.UpTo(h.Version)
			e := upto[len(upto)-1]
			must.Holdf(e.LogEntry == h, "%v: dedup record %v is not the log's", p, h.Version)
			e.Waiters = append(e.Waiters, q.waiter())
			return true
		}
		p.answer(q.waiter(), h)
		return true
	}
	if q.shards != nil && q.shards.running || q.direct != nil && q.direct.Storing() {
		return false
	}
	if !q.muts {
		return p.read(q)
	}
	if p.log.MayHaveExpired(q.msg.AgeSeconds) { // it must not run twice, and its result is unknown
		o.reply(q, &wire.OSDReply{Status: wire.OSDBlocklisted})
		return true
	}
	if p.set.BelowMinSize() {
		q.why = whyMinSize
		p.waitMin = append(p.waitMin, q)
		return true
	}
	if o.space.Refuses(q.msg, p.fullness()) {
		o.reply(q, &wire.OSDReply{Status: wire.OSDFull, Errno: object.ENOSPC})
		return true
	}
	if p.overtakes(q) {
		o.reply(q, &wire.OSDReply{Status: wire.OSDWrong})
		return true
	}
	return p.write(q)
}

// overtakes reports whether the client's previous change of the object is still to run. It was refused,
// was dropped with an interval or waits for a map, and would undo q when it comes again.
func (p *pg) overtakes(q *op) bool {
	if q.msg.After == 0 {
		return false
	}
	h, retired := p.log.Result(q.inst, q.msg.After)
	return h == nil && !retired
}

// runParked retries the objects with waiting ops, oldest first.
func (p *pg) runParked() {
	list := p.parked
	p.parked = nil
	for _, ob := range list {
		ob.parked = false
		for len(ob.queue) > 0 && p.run(ob.queue[0]) {
			ob.queue[0].dequeued()
			ob.queue = ob.queue[1:]
		}
		if len(ob.queue) > 0 {
			p.park(ob)
		} else if ob.uncommitted == 0 {
			delete(p.queues, ob.name)
		}
	}
}

func (p *pg) connClosed(gone func(*op) bool) {
	p.waitActive = slices.DeleteFunc(p.waitActive, gone)
	p.waitMin = slices.DeleteFunc(p.waitMin, gone)
	p.waitShards = slices.DeleteFunc(p.waitShards, gone)
	p.waitReopen = slices.DeleteFunc(p.waitReopen, gone)
	list := p.parked
	p.parked = nil
	for _, ob := range list {
		if len(ob.queue) > 0 && gone(ob.queue[0]) {
			ob.queue[0].dequeued()
		}
		ob.queue = slices.DeleteFunc(ob.queue, gone)
		ob.parked = false
		if len(ob.queue) > 0 {
			p.park(ob)
		} else if ob.uncommitted == 0 {
			delete(p.queues, ob.name)
		}
	}
	if p.primary() && p.set.Active {
		p.runParked()
	}
}
