package osd

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// Reads that have to wait for the disk wait beside the core: everybody else is served meanwhile,
// and as many of them are under way as the shell allows.
//
//	EvOp ──▶ read: may it be answered? Store.Start ──▶ Effects.Fetches ──▶ EvFetched ──▶ reply
//	             ▲                                                            │ bad bytes
//	             └──────────── once more, and this time in the step ◀─────────┘
//
// What is answered is fixed by Start, at an instant at which the primary holds its leases and the
// object has no uncommitted entry (R5), or a member its read lease: the read takes place then. That a later write, map or
// fence comes before its answer changes nothing. Bytes that turn out to be bad were not answered:
// the operation begins anew, and finds the damage where it can be healed.

// Fetch is a read to be finished: every Later of it, and then an EvFetched with its ID as Seq.
type Fetch struct {
	ID   uint64
	Read []Later
}

// fetching is an operation whose bytes are on their way.
type fetching struct {
	q    *op
	p    *pg
	r    *wire.OSDReply
	data [][]byte
	at   []int // of data: what comes
}

// fetch sends for what x has left for later.
func (p *pg) fetch(q *op, x *object.Result) {
	o := p.o
	o.fetchID++
	f := &fetching{q: q, p: p, r: &wire.OSDReply{Version: x.Before.Version, Ops: x.Results}, data: x.Data}
	e := Fetch{ID: o.fetchID}
	for _, y := range x.Deferred {
		f.at = append(f.at, y.Index)
		e.Read = append(e.Read, y.Read)
	}
	q.why = whyDisk
	o.fetches[o.fetchID] = f
	o.env.Stats.Fetched++
	o.eff.Fetches = append(o.eff.Fetches, e)
}

// readAhead reads an object for a learner.
func (o *OSD) readAhead(l object.Later, done func([]byte, uint32)) {
	o.fetchID++
	o.aheads[o.fetchID] = done
	o.eff.Fetches = append(o.eff.Fetches, Fetch{ID: o.fetchID, Read: []Later{l}})
}

// fetched answers with what has come.
func (o *OSD) fetched(ev *Event) {
	if done, ok := o.aheads[ev.Seq]; ok {
		delete(o.aheads, ev.Seq)
		if ev.Bad || len(ev.Got) != 1 {
			done(nil, 0)
		} else {
			done(ev.Got[0], ev.CRC)
		}
		return
	}
	f := o.fetches[ev.Seq]
	if f == nil { // its client has gone
		o.eff.Free = append(o.eff.Free, ev.Got...)
		return
	}
	delete(o.fetches, ev.Seq)
	if ev.Bad {
		o.eff.Free = append(o.eff.Free, ev.Got...)
		f.q.inStep, f.q.why = true, ""
		o.start(f.q)
		return
	}
	for i, b := range ev.Got {
		f.data[f.at[i]] = b
	}
	o.reply(f.q, f.r, f.data...)
	r := &o.eff.Replies[len(o.eff.Replies)-1]
	r.Own, r.Summed, r.CRC = true, len(f.data) == 1, ev.CRC
	f.p.readDone(f.q)
}

// fetchIDs are those under way, the oldest first.
func (o *OSD) fetchIDs() []uint64 { return slices.Sorted(maps.Keys(o.fetches)) }
