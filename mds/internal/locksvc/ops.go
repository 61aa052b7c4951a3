package locksvc

import (
	"strings"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// plan finds the file. iflock guards its table only during a change: a waiter holds nothing.
func (x *Service) plan(q *request.Request, lock func(*locker.Lock)) (e errno.Code) {
	if q.In, e = q.Inode(q.Ino); e != errno.OK {
		return e
	}
	if x.AwaitImports(q) {
		return errno.Parked
	}
	lock(&q.In.Lock[cache.LockFlock])
	return errno.OK
}

// setlk takes or drops a range.
type setlk struct{ *Service }

func (x setlk) Plan(q *request.Request) errno.Code {
	if q.Lock.Type > wire.LockWrite || !q.Lock.Flock && q.Lock.Start > q.Lock.End {
		return errno.EINVAL
	}
	return x.plan(q, q.Locks.X)
}

func (x setlk) Apply(q *request.Request) errno.Code {
	defer x.countWork()
	if e := x.awaitReturn(q); e != errno.OK {
		return e
	}
	t, client := x.ensureTable(q.In), q.Session.ID()
	if q.Lock.Type == wire.LockUnlock {
		granted, full := t.Unlock(q.Lock, client)
		if full {
			return errno.ENOLCK
		}
		x.changed(q.In, granted, 0)
		return q.Reply(&wire.Reply{Tid: q.Tid})
	}
	if !q.Lock.Wait {
		if x.probeHolders(q) {
			return errno.Parked
		}
	} else if ticket, kept := t.Resume(q.Lock, client, q.ID()); kept { // its place came with an import
		x.tell(newWaiter(q, ticket))
		return x.enqueue(q)
	}
	outcome, ticket, granted := t.Lock(q.Lock, client, q.ID())
	x.changed(q.In, granted, 0)
	switch outcome {
	case filelock.Granted:
		rep := &wire.Reply{Tid: q.Tid, Lock: q.Lock}
		rep.Lock.Ticket = ticket
		q.DependOn(&q.In.Stamp)
		x.noteLock(q)
		x.delegate(q, rep)
		return q.Reply(rep)
	case filelock.Conflict:
		return errno.EAGAIN
	case filelock.Full:
		return errno.ENOLCK
	case filelock.Deadlock:
		if x.probeHolders(q) {
			return errno.Parked
		}
		if q.WaitedUs == 0 || calledAt(q) >= x.newestCall {
			return errno.EDEADLK
		}
		// It was overtaken on its way here, so the call that closed the cycle may be another.
		ticket = t.Queue(q.Lock, client, q.ID())
		x.Deadlocks.Imported(x.Env.Now)
	}
	newWaiter(q, ticket)
	return x.enqueue(q)
}

// Abort implements request.Aborter.
func (x setlk) Abort(q *request.Request) {
	if w := x.waiters[q.ID()]; w != nil {
		x.withdraw(w)
	}
}

// getlk reports a conflicting lock.
type getlk struct{ *Service }

func (x getlk) Plan(q *request.Request) errno.Code { return x.plan(q, q.Locks.Rd) }

func (x getlk) Apply(q *request.Request) errno.Code {
	if x.awaitReturn(q) == errno.Parked {
		return errno.Parked
	}
	rep := &wire.Reply{Tid: q.Tid}
	if d := x.delegationAgainst(q); d != nil {
		rep.Lock = d.asLock(q.Lock.Flock)
	} else if t := table(q.In); t != nil {
		if x.probeHolders(q) {
			return errno.Parked
		}
		if h, found := t.Test(q.Lock, q.Session.ID()); found {
			rep.Lock = wire.FileLock{Type: h.Type, Flock: q.Lock.Flock, Owner: h.Owner.Token, Start: h.Start, End: h.End}
			if s := x.Sessions.Find(h.Owner.Client); s != nil && hostname(s) == hostname(q.Session) {
				rep.Lock.PID = h.PID // on another host it would name the wrong process
			}
		}
	}
	if rep.Lock.Type == wire.LockUnlock { // the caller may now take an absent holder for dead
		x.noteLock(q)
		x.delegateQueries(q, rep)
	}
	return q.Reply(rep)
}

// noteLock ends the claims of evicted sessions that conflict with the lock of q (K3).
func (x *Service) noteLock(q *request.Request) {
	if !q.Reclaims() {
		q.Stamp = max(q.Stamp, x.Sessions.Absences.NoteLock(q.In, q.Lock))
	}
}

func hostname(s *sessions.Session) string {
	name, _, _ := strings.Cut(s.Host, ":")
	return name
}
