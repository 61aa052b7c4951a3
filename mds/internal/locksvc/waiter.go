package locksvc

import (
	"slices"
	"time"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// A client needs its ticket only to keep its place over a failover. Telling it at once would cost a
// contended lock one more message per turn. A waiter without a ticket declares how long it has waited,
// and is put behind those with one, which all came earlier.
const (
	TellAfterNs    = 50e6
	tellTogetherNs = 25e6 // one tick tells all that are due this soon
)

// waiter is a blocking setlk.
type waiter struct {
	*request.Request
	ticket     uint64
	since      int64
	sinceWall  wire.Time // of the program's call; comparable between ranks
	yieldUntil int64     // see maxYieldNs; 0: it has not yielded
	queued     bool
	told       bool // its client knows the ticket
	cancelled  bool // while it could not leave the queue
}

func newWaiter(q *request.Request, ticket uint64) *waiter {
	w := request.State[waiter](q)
	w.Request, w.ticket, w.told = q, ticket, false
	return w
}

// calledAt is when the program asked, which may be before a migration or a failover.
func calledAt(q *request.Request) int64 { return q.Began() - int64(min(q.WaitedUs, 1<<40))*1000 }

// enqueue parks a request that the table has queued.
func (x *Service) enqueue(q *request.Request) errno.Code {
	w := request.State[waiter](q)
	if w.cancelled {
		x.withdraw(w)
		return errno.EINTR
	}
	w.queued, w.since = true, x.Env.Now
	w.sinceWall = wire.TimeOf(time.Unix(x.Env.Wall.Sec, int64(x.Env.Wall.Nsec)+calledAt(q)-x.Env.Now))
	x.newestCall = max(x.newestCall, calledAt(q))
	x.waiters[q.ID()], x.client(q.Session).waiters[q.Tid] = w, w
	x.untold = append(x.untold, w)
	x.tellTickets(0)
	x.watchYields(q.In)
	if !q.Lock.Flock {
		x.Deadlocks.Schedule(x.Env.Now)
	}
	x.reviewMissing(q.In)
	q.Unpin() // lets the file be exported
	return q.Park(request.WaitFileLock)
}

// Queued reports whether q is in the queue of a file lock.
func (x *Service) Queued(q *request.Request) bool { return x.waiters[q.ID()] != nil }

// dequeue forgets a waiter that has left its table. It returns nil for a place without a request.
func (x *Service) dequeue(id uint64) *waiter {
	w := x.waiters[id]
	if w != nil {
		w.queued = false
		delete(x.waiters, id)
		delete(x.client(w.Session).waiters, w.Tid)
		x.tellTickets(0)
	}
	return w
}

// withdraw takes a waiter out of its table.
func (x *Service) withdraw(w *waiter) {
	x.dequeue(w.ID())
	_, _, granted := table(w.In).Cancel(w.Session.ID(), w.ID(), w.ticket)
	x.changed(w.In, granted, 0)
}

// KeepPlaces ends waiting requests, and keeps their places for the next process of the mount.
func (x *Service) KeepPlaces(s *sessions.Session, tids []wire.Tid) {
	for _, tid := range tids {
		if w := x.client(s).waiters[tid]; w != nil {
			x.dequeue(w.ID())
			table(w.In).Detach(w.Lock, w.ticket)
			w.Finish()
		}
	}
}

func (x *Service) refuse(w *waiter, code errno.Code) {
	x.Sessions.Fail(w.Session, w.Tid, code)
	x.withdraw(w)
	w.Finish()
}

// waitersOf lists the requests in both queues of a file.
func (x *Service) waitersOf(in *cache.Inode) (list []*waiter) {
	for _, place := range slices.Concat(table(in).Waiting(false), table(in).Waiting(true)) {
		if w := x.waiters[place.Req]; w != nil {
			list = append(list, w)
		}
	}
	return list
}

// tellTickets tells the waiters that are due by the given time, and sets the timer for the next.
func (x *Service) tellTickets(until int64) {
	for ; len(x.untold) > 0; x.untold = x.untold[1:] {
		if w := x.untold[0]; w.queued && !w.told {
			if due := w.since + TellAfterNs; due > until {
				x.Env.Timers.Set(&x.tellAt, due)
				return
			}
			x.tell(w)
		}
	}
	x.Env.Timers.Stop(&x.tellAt)
}

// Untold counts the waiters that may still be told their tickets.
func (x *Service) Untold() int { return len(x.untold) }

func (x *Service) tell(w *waiter) {
	if !w.told {
		w.told = true
		x.Sessions.Send(w.Session, 0, 0, &wire.LockQueued{Tid: w.Tid, Ticket: w.ticket})
	}
}

// Cancel interrupts a setlk. A grant that has crossed the message stands: undoing it would also drop
// a read lock that was being upgraded. The client keeps it or unlocks it.
func (x *Service) Cancel(s *sessions.Session, tid wire.Tid) {
	c := x.client(s)
	if i := slices.IndexFunc(c.claims, func(l claim) bool { return l.Waiting && l.Tid == tid }); i >= 0 {
		x.unpin(c.claims[i : i+1])
		c.claims = slices.Delete(c.claims, i, i+1)
		x.Sessions.Fail(s, tid, errno.EINTR)
	}
	if w := c.waiters[tid]; w != nil {
		// If the export succeeds, the client repeats the cancel to the importer.
		w.cancelled = true
		if x.frozen[w.In] == 0 {
			x.refuse(w, errno.EINTR)
		}
		return
	}
	for _, q := range x.Parked(s) { // it may be waiting for the inode or for iflock
		switch {
		case q.Tid != tid || q.Op != wire.OpSetlk:
		case q.Lock.Ticket != 0: // it must first take its imported place, which would otherwise get the lock
			request.State[waiter](q).cancelled = true
		default:
			x.Sessions.Fail(s, tid, errno.EINTR)
			q.Finish()
		}
	}
}
