package osd

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/throttle"
	"github.com/capstan-fs/capstan/wire"
)

// intakeWindow limits the large writes of all primaries that this replica has in its store.
var intakeWindow = throttle.Limits{Min: 8 << 20, Initial: 16 << 20, Max: 64 << 20}

// messageBytes is what a waiting message counts beside its data.
const messageBytes = 1 << 10

// intake delays large Repl messages while the store is behind: each primary limits its own, but
// there may be many. Later messages of the same PG wait behind them, and all others pass. To the
// protocol that is a slow network.
type intake struct {
	gate   *throttle.Gate[wire.PGID]
	queues map[*pg]*intakeQueue
	bytes  int // of all queues
}

type intakeQueue struct {
	ticket *throttle.Ticket[wire.PGID] // of the first message
	events []Event
}

func newIntake() intake {
	return intake{gate: throttle.NewGate[wire.PGID](intakeWindow), queues: map[*pg]*intakeQueue{}}
}

// receive takes a message from the PG's primary.
func (in *intake) receive(p *pg, ev *Event) {
	q := in.queues[p]
	if q == nil {
		ticket := in.request(p, ev)
		if in.deliver(p, ev, ticket) {
			return
		}
		q = &intakeQueue{ticket: ticket}
		in.queues[p] = q
	} else if m, ok := ev.Msg.(*wire.Repl); ok && len(m.Entries) == 0 {
		return // a probe, which the primary repeats
	}
	q.events = append(q.events, ev.owned())
	in.bytes += messageBytes + len(ev.Data)
}

// request returns nil for a message that needs no room.
func (in *intake) request(p *pg, ev *Event) *throttle.Ticket[wire.PGID] {
	if _, ok := ev.Msg.(*wire.Repl); !ok || len(ev.Data) < largeBytes {
		return nil
	}
	return in.gate.Request(p.id, len(ev.Data), []wire.OSDID{p.o.cfg.ID}, p.o.env.Now, func() { in.resume(p) })
}

// deliver passes a message to its PG, or reports false if its ticket must wait.
func (in *intake) deliver(p *pg, ev *Event, ticket *throttle.Ticket[wire.PGID]) bool {
	if ticket != nil && !ticket.Admitted() {
		p.o.delayed++
		return false
	}
	last := p.log.Last()
	p.fromPrimary(ev)
	switch {
	case ticket == nil:
	case p.log.Last() == last: // a duplicate, or refused
		ticket.Cancel()
	default:
		p.log.WhenStored(func() { ticket.Stored(p.o.cfg.ID, p.o.env.Now) })
	}
	return true
}

// resume delivers the messages of a PG up to the next one without room.
func (in *intake) resume(p *pg) {
	q := in.queues[p]
	for in.deliver(p, &q.events[0], q.ticket) {
		in.bytes -= messageBytes + len(q.events[0].Data)
		q.events[0] = Event{}
		q.events = q.events[1:]
		if len(q.events) == 0 {
			delete(in.queues, p)
			return
		}
		q.ticket = in.request(p, &q.events[0])
	}
}

// discard drops the messages of an interval that has ended.
func (in *intake) discard(p *pg) {
	q := in.queues[p]
	if q == nil {
		return
	}
	q.ticket.Cancel()
	for i := range q.events {
		in.bytes -= messageBytes + len(q.events[i].Data)
	}
	delete(in.queues, p)
}

// owned returns a copy of the event that stays valid after the step.
func (ev *Event) owned() Event {
	c := *ev
	if c.Lent {
		c.Data = slices.Clone(ev.Data)
		c.Lent = false
	}
	return c
}
