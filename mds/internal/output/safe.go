package output

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/wire"
)

// unsafeTid is a flush, or a request with an early reply, whose entry is not durable.
type unsafeTid struct {
	tid wire.Tid
	pos journal.Pos
}

// Unsafe counts the tids that are not durable.
func (o *Outbox) Unsafe() int { return len(o.unsafe) }

// UnsafeUpTo reports whether one of them is at most tid.
func (o *Outbox) UnsafeUpTo(tid wire.Tid) bool {
	return slices.ContainsFunc(o.unsafe, func(u unsafeTid) bool { return u.tid <= tid })
}

// SafeAt returns the position at which tid becomes durable; 0 if it is durable.
func (o *Outbox) SafeAt(tid wire.Tid) journal.Pos {
	for _, u := range slices.Backward(o.unsafe) {
		if u.tid == tid {
			return u.pos
		}
	}
	return 0
}

// Piggyback puts a delayed watermark on a reply whose stamp is durable. The watermark counts as sent
// before the reply, so it does not cover the reply's own request.
func (o *Outbox) Piggyback(rep *wire.Reply, now int64, async bool) {
	if o.Queued() == 0 {
		rep.Safe, o.delayed, o.lastReply, o.async = o.delayed, 0, now, async
	}
}

// NoteUnsafe records that tid becomes durable at pos.
func (c *Clients[S]) NoteUnsafe(s S, tid wire.Tid, pos journal.Pos) {
	o := s.outbox()
	if len(o.unsafe) == 0 {
		c.unsafe = append(c.unsafe, s)
	}
	o.unsafe = append(o.unsafe, unsafeTid{tid, pos})
}

// AdvanceSafe sends each session its watermark: the highest tid up to which all its flushes and
// requests with an early reply are durable (section 7).
func (c *Clients[S]) AdvanceSafe(now int64) {
	durable := c.Journal.Durable()
	c.unsafe = slices.DeleteFunc(c.unsafe, func(s S) bool {
		o, n, lowest := s.outbox(), 0, wire.ReadTid
		for ; n < len(o.unsafe) && o.unsafe[n].pos <= durable; n++ {
			lowest, o.durable = min(lowest, o.unsafe[n].tid), max(o.durable, o.unsafe[n].tid)
		}
		if n == 0 {
			return false
		}
		o.unsafe = slices.Delete(o.unsafe, 0, n)
		mark := o.durable
		for _, u := range o.unsafe {
			mark = min(mark, u.tid-1)
		}
		// A request that was parked may become durable below a watermark sent before its reply.
		// That watermark did not cover it, so it is repeated.
		if mark > o.safe || lowest <= mark {
			o.safe = max(o.safe, mark)
			c.sendSafe(s, mark, n, now)
		}
		return len(o.unsafe) == 0
	})
}

// sendSafe sends a watermark that covers n more tids. A busy session gets it with its next reply,
// which saves a message, a system call and a wake-up per commit. A session with one request at a
// time, or with asynchronous ones, gets it at once, because its fsync would pay for the delay.
func (c *Clients[S]) sendSafe(s S, mark wire.Tid, n int, now int64) {
	switch o := s.outbox(); {
	case o.delayed != 0:
		o.delayed = max(o.delayed, mark)
	case n < 2 || o.async || o.Queued() > 0 || now-o.lastReply >= c.delayNs || !s.Unblocked():
		c.Send(s, 0, 0, &wire.Safe{Tid: mark})
	default:
		o.delayed, o.delayedUntil = mark, now+c.delayNs
		c.delayed = append(c.delayed, s)
	}
}

// Deadline returns when SendDelayed has work, or 0.
func (c *Clients[S]) Deadline() int64 {
	if len(c.delayed) == 0 {
		return 0
	}
	return c.delayed[0].outbox().delayedUntil
}

// SendDelayed sends the watermarks that no reply carried in time.
func (c *Clients[S]) SendDelayed(now int64) {
	n := 0
	for _, s := range c.delayed {
		if o := s.outbox(); o.delayed != 0 {
			if o.delayedUntil > now {
				break
			}
			c.Send(s, 0, 0, &wire.Safe{Tid: o.delayed})
			o.delayed = 0
		}
		n++
	}
	c.delayed = slices.Delete(c.delayed, 0, n)
}
