package request

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/wire"
)

// AwaitThaw parks the request in the queue of isnap if a cut has frozen in, or with nil anything. It
// holds no other lock meanwhile. An update takes one step, so it need not hold a free isnap either.
func (q *Request) AwaitThaw(in *cache.Inode) errno.Code {
	isnap := q.p.Caps.Cover.Closed(in)
	if isnap == nil {
		return errno.OK
	}
	q.Locks.Begin()
	q.Locks.Rd(isnap)
	if held, _ := q.Locks.Acquire(q.p.Engine); held {
		q.Wake()
	}
	q.recheckLeases()
	return q.ParkLocked(WaitLock)
}

// awaitThaws does so for the inodes of a client's update. A cut awaits asynchronous requests and
// transactions instead, which have handlers of their own.
func (q *Request) awaitThaws() (e errno.Code) {
	if q.p.Caps.Cover.Closed(nil) == nil || !q.Op.Mutates() && q.Op != wire.OpAtime || q.Handler != q.p.ops[q.Op] {
		return errno.OK
	}
	for i := 0; i < q.nInodes && e == errno.OK; i++ {
		e = q.AwaitThaw(q.inodes[i])
	}
	return e
}

// HasSnapshots reports whether those keep the request from removing a directory.
func (q *Request) HasSnapshots(dir *cache.Inode) bool {
	return !q.Async() && !q.Replayed && q.p.Caps.Cover.IsRoot(dir)
}

// Deferred is an operation on snapshots, which takes no locks. It calls done once, in any step.
type Deferred func(q *Request, done func(errno.Code, wire.SnapReply))

// Op returns it as an Op whose requests wait for the given reason.
func (d Deferred) Op(reason string) Op {
	plan := func(q *Request) errno.Code {
		if q.Snap == nil {
			return errno.EINVAL
		}
		return errno.OK
	}
	return Steps(plan, func(q *Request) errno.Code {
		var reply *wire.Reply
		wake := q.Waker()
		resume := func() errno.Code {
			if reply == nil {
				return errno.Parked
			}
			return q.Reply(reply)
		}
		d(q, func(e errno.Code, r wire.SnapReply) {
			reply = &wire.Reply{Errno: uint32(e), Snap: &r}
			wake()
		})
		if reply != nil {
			return resume()
		}
		return q.Suspend(reason, resume)
	})
}
