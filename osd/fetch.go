package osd

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/osd/internal/sched"
	"github.com/capstan-fs/capstan/wire"
)

// Reads that have to wait for the disk wait beside the core: everybody else is served meanwhile,
// and as many of them are under way as the shell allows.
//
//	EvOp ──▶ read: may it be answered? Store.Start ──▶ Effects.Fetches ──▶ EvFetched ──▶ reply
//	             ▲                                                            │ bad bytes
//	             └──────────── once more, knowing of the damage ◀─────────────┘
//
// What is answered is fixed by Start, at an instant at which the primary holds its leases and the
// object has no uncommitted entry (R5), or a member its read lease: the read takes place then. That a later write, map or
// fence comes before its answer changes nothing. Bytes that turn out to be bad were not answered:
// the operation begins anew, and finds the damage where it can be healed.
//
// For a large read the step fixes only the object's version, and Start is called outside the core.
// If a write comes between the two, the operation begins anew, with Start in the step.

// ErrOvertaken is the error of such a read's Later. It says nothing about the disk.
var ErrOvertaken = object.ErrChanging

// Fetch is a read to be finished: every Later of it, and then an EvFetched with its ID as Seq.
type Fetch struct {
	ID   uint64
	Read []Later
	// Background marks a job of recovery, scrub, repair or deletion. It calls the Store and
	// yields no bytes. It should not take the place of a client's read.
	Background bool
	// Reply, if its Msg is set, lacks only the bytes of the one Later. A shell may send it itself
	// if they are good and it has given the core no map since. Its EvFetched then says Answered,
	// has no bytes, and need not hurry.
	Reply Reply
}

// fetching is an operation whose bytes are on their way.
type fetching struct {
	q    *op
	p    *pg
	r    wire.OSDReply
	data [][]byte
	gaps []object.DeferredRead // in data
	one  [1]Later              // room for the usual Fetch.Read

	startedAt int64
	interval  uint64
	repairs   uint64 // Stats.Healed then
}

// fetch sends for what x has left for later.
func (p *pg) fetch(q *op, x *object.Result) {
	o := p.o
	o.fetchID++
	f := &fetching{q: q, p: p, r: wire.OSDReply{Epoch: o.env.Map.Epoch, Version: x.Before.Version, Ops: x.Results},
		data: x.Data, gaps: x.Deferred, startedAt: o.env.Now, interval: p.set.Interval, repairs: o.env.Stats.Healed}
	e := Fetch{ID: o.fetchID, Read: f.one[:0]}
	for _, y := range x.Deferred {
		e.Read = append(e.Read, y.Read)
	}
	if len(x.Data) == 1 {
		e.Reply = Reply{Conn: q.conn, Tid: q.tid, Msg: &f.r}
	}
	q.why = whyDisk
	o.fetches[o.fetchID] = f
	o.env.Stats.Fetched++
	o.eff.Fetches = append(o.eff.Fetches, e)
}

// startFetches keeps a store that waits for its readers from waiting for the end of this step.
func (o *OSD) startFetches() {
	if len(o.eff.Fetches) > 0 && o.cfg.StartFetches != nil {
		o.cfg.StartFetches(o.eff.Fetches)
		clear(o.eff.Fetches)
		o.eff.Fetches = o.eff.Fetches[:0]
	}
}

// fetched answers with what has come.
func (o *OSD) fetched(ev *Event) {
	if j := o.jobs[ev.Seq]; j != nil {
		delete(o.jobs, ev.Seq)
		j.finish()
		return
	}
	f := o.fetches[ev.Seq]
	if f == nil { // its client has gone
		o.eff.Free = append(o.eff.Free, ev.Got...)
		return
	}
	delete(o.fetches, ev.Seq)
	overtaken := !ev.Answered && f.gaps[0].Overtaken(f.p.set.Interval != f.interval)
	if ev.Bad || overtaken {
		o.eff.Free = append(o.eff.Free, ev.Got...)
		if f.q.why = ""; overtaken {
			f.q.overtaken = true
		} else {
			f.q.failed = f
		}
		o.start(f.q)
		return
	}
	o.disk.ClientIO(sched.Read, f.startedAt)
	f.p.readDone(f.q)
	if ev.Answered {
		return
	}
	for i, b := range ev.Got {
		f.data[f.gaps[i].Index] = b
	}
	o.reply(f.q, &f.r, f.data...)
	r := &o.eff.Replies[len(o.eff.Replies)-1]
	r.Own, r.Summed, r.CRC = onlyReads(f.q.msg.Ops), len(f.data) == 1, ev.CRC
}

// fetchIDs are those under way, the oldest first.
func (o *OSD) fetchIDs() []uint64 { return slices.Sorted(maps.Keys(o.fetches)) }
