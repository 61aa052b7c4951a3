package filelock

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// A table whose inode goes to another rank. Here it stands still meanwhile (Hold); there grants come with
// their tickets, and waiters with their places, before the requests that wait: those find their place
// taken for them (Resume), or its turn come already.

// Hold stops all granting in the table, or lets it go on; the caller then calls Settle.
func (t *Table) Hold(on bool) { t.spaces[0].still, t.spaces[1].still = on, on }

// Clients lists who holds or awaits anything.
func (t *Table) Clients() (out []uint64) {
	for i := range t.spaces {
		for h := range t.spaces[i].held.all {
			out = append(out, h.Owner.Client)
		}
		for k := range t.spaces[i].wait {
			out = append(out, t.spaces[i].wait[k].Owner.Client)
		}
	}
	slices.Sort(out)
	return slices.Compact(out)
}

// LastTicket is the highest so far. A rank that takes files over must call TicketsAbove with it.
func (g *Graph) LastTicket() uint64 { return g.ticket }

// TicketsAbove lifts the counter above a ticket of another rank, which may be of a later epoch.
func (g *Graph) TicketsAbove(ticket uint64) {
	if ticket > g.ticket {
		g.ticket, g.last = ticket, max(g.last, ticket|(1<<ticketBits-1))
	}
}

// Arrive installs a lock that is held, or awaited, on an inode that comes from another rank. A waiter has no
// request yet.
func (t *Table) Arrive(l wire.FileLock, client uint64, waits bool) error {
	t.g.TicketsAbove(l.Ticket)
	if waits {
		return t.declareWaiter(l, client, 0)
	}
	return t.declare(l, client)
}

// Detach leaves the waiter with this ticket without a request, as if it had just arrived.
func (t *Table) Detach(l wire.FileLock, ticket uint64) {
	s := t.space(l.Flock)
	if i := s.find(ticket); i < len(s.wait) && s.wait[i].Ticket == ticket {
		s.wait[i].Req = 0
	}
}

// Resume finds the place that was kept for a request since its inode came from another rank.
func (t *Table) Resume(l wire.FileLock, client, req uint64) (ticket uint64, found bool) {
	s, h := t.space(l.Flock), heldOf(l, client)
	for i := range s.wait {
		w := &s.wait[i]
		if w.Req == 0 && w.Owner == h.Owner && w.Type == h.Type && w.Start == h.Start && w.End == h.End {
			w.Req, w.PID = req, h.PID
			w.keepExclusive = h.keepExclusive
			t.g.noteOFD(l, w.Owner)
			return w.Ticket, true
		}
	}
	return 0, false
}

// Queue adds a waiter that Lock has refused with Deadlock. The caller must break the cycle.
func (t *Table) Queue(l wire.FileLock, client, req uint64) (ticket uint64) {
	l.Ticket = t.g.draw()
	t.space(l.Flock).enqueue(Waiter{Held: heldOf(l, client), Req: req})
	return l.Ticket
}
