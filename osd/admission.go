package osd

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// A primary logs a client's large write only when all members have room for it. A stream that is
// faster than a disk or a link therefore waits here, where it has no version and delays nobody else.

// largeBytes is the size from which a write needs room.
const largeBytes = LendBelow

// memberWindow limits the large writes of this primary that one member has not stored yet.
var memberWindow = throttle.Limits{Min: 2 << 20, Initial: 8 << 20, Max: 64 << 20}

// admittedWrite is a log entry that takes room.
type admittedWrite struct {
	version wire.Version
	ticket  *throttle.Ticket[wire.Instance]
}

// Backlog describes the large writes that wait for their turn.
type Backlog struct {
	ClientBytes int    // that wait at this primary
	PeerBytes   int    // that wait at this replica
	Delayed     uint64 // writes that have had to wait so far
}

// Backlog is for the shell, which must stop reading writes while too many bytes wait.
func (o *OSD) Backlog() Backlog {
	return Backlog{ClientBytes: o.clientGate.WaitingBytes(), PeerBytes: o.intake.bytes, Delayed: o.delayed}
}

// admit reports whether a write may run now. A rank's always may, since all clients wait for it.
func (p *pg) admit(q *op) bool {
	if q.ticket != nil {
		return q.ticket.Admitted()
	}
	if len(q.data) < largeBytes || q.inst.Kind == wire.KindMDS {
		return true
	}
	o := p.o
	osds := []wire.OSDID{o.cfg.ID}
	for _, m := range p.set.Members() {
		osds = append(osds, m.ID)
	}
	q.ticket = o.clientGate.Request(q.inst, len(q.data), osds, o.env.Now, func() { p.resumeAdmitted(q) })
	if !q.ticket.Admitted() {
		o.delayed++
	}
	return q.ticket.Admitted()
}

// resumeAdmitted runs a write whose turn has come, and the operations behind it.
func (p *pg) resumeAdmitted(q *op) {
	for _, waiter := range p.queues[q.msg.Object].queue {
		waiter.resumedAt = p.o.env.Now
	}
	p.runParked()
}

// waitsForRoom reports whether a write is in the backlog.
func (q *op) waitsForRoom() bool { return q.ticket != nil && !q.ticket.Admitted() }

// needsTicket reports whether a parked write waits for room, or uses it for its shards or layers.
// One that waits for anything else must not keep room from others.
func (q *op) needsTicket() bool {
	return q.waitsForRoom() || q.direct != nil && q.direct.Storing() || q.layers != nil && q.layers.running
}

func (q *op) cancelTicket() {
	if q.ticket != nil {
		q.ticket.Cancel()
		q.ticket = nil
	}
}

// keepTicket passes the room of a write on to its log entry.
func (p *pg) keepTicket(q *op, v wire.Version) {
	if q.ticket != nil {
		p.admitted = append(p.admitted, admittedWrite{v, q.ticket})
		q.ticket = nil
	}
}

// releaseRoom frees the room of the entries up to v, which an OSD has stored.
func (p *pg) releaseRoom(osd wire.OSDID, v wire.Version) {
	for _, w := range p.admitted {
		if v.Less(w.version) {
			break
		}
		w.ticket.Stored(osd, p.o.env.Now)
	}
	p.admitted = slices.DeleteFunc(p.admitted, func(w admittedWrite) bool { return w.ticket.Ended() })
}

// cancelTickets frees all room of the PG at the end of an interval.
func (p *pg) cancelTickets() {
	for _, ob := range p.parked {
		ob.queue[0].cancelTicket()
	}
	for _, w := range p.admitted {
		w.ticket.Cancel()
	}
	p.admitted = nil
	p.o.intake.discard(p)
}

// backlogOn names the OSDs that have no room for a write.
func (p *pg) backlogOn(q *op) (out []WaitOn) {
	for _, id := range q.ticket.Awaited() {
		kind := "osd"
		if id == p.o.cfg.ID {
			kind = "store"
		}
		out = append(out, WaitOn{kind, id, fmt.Sprintf("osd.%d (%s) to store earlier writes", id, p.o.upText(id))})
	}
	if len(out) == 0 {
		out = append(out, WaitOn{"op", wire.NoOSD, "its turn"})
	}
	return out
}
