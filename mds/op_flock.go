package mds

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

func init() {
	ops[wire.OpSetlk] = &opSetlk
	ops[wire.OpGetlk] = &opGetlk
}

// setlk: take or drop a range (4.13). iflock guards the table, for the moment of the change
// only: a request that waits is a ticket in the table and holds nothing.
var opSetlk = opDesc{
	name: "setlk",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		if q.Lock.Type > wire.LockWrite || !q.Lock.Flock && q.Lock.Start > q.Lock.End {
			return eINVAL
		}
		if r.locksArrive(q) {
			return parked
		}
		q.In = in
		q.Locks.X(&in.Lock[cache.LockFlock])
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in := q.In
		fs := in.EnsureFile()
		if fs.Locks == nil {
			r.newLockTable(in)
		}
		if q.Lock.Type == wire.LockUnlock {
			woken, full := fs.Locks.Unlock(q.Lock, q.Session.ID())
			if full {
				return eNOLCK
			}
			r.grantFileLocks(in, woken, 0)
			q.Reply(&wire.Reply{Tid: q.Tid})
			r.tidyFileLocks(in)
			return ok
		}
		id := q.ID()
		if r.resumeLock(q, fs.Locks) {
			return r.awaitFileLock(q, id)
		}
		if !q.Lock.Wait && r.probeHolders(q) {
			return parked
		}
		out, ticket, woken := fs.Locks.Lock(q.Lock, q.Session.ID(), id)
		r.grantFileLocks(in, woken, 0)
		switch out {
		case filelock.Granted:
			lock := q.Lock
			lock.Ticket = ticket
			q.Stamp = max(q.Stamp, in.Stamp.For(q.Session.ID()))
			q.Reply(&wire.Reply{Tid: q.Tid, Lock: lock})
			return ok
		case filelock.Conflict:
			r.refusedFileLock(in, q)
			r.tidyFileLocks(in)
			return eAGAIN
		case filelock.Full:
			r.tidyFileLocks(in)
			return eNOLCK
		case filelock.Deadlock:
			if r.probeHolders(q) {
				return parked
			}
			r.tidyFileLocks(in)
			return eDEADLK
		}
		ext(q).place = ticket
		r.tellPlaceLater(q)
		return r.awaitFileLock(q, id)
	},
}

// getlk: who stands in the way.
var opGetlk = opDesc{
	name: "getlk",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		if r.locksArrive(q) {
			return parked
		}
		q.In = in
		q.Locks.Rd(&in.Lock[cache.LockFlock])
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		rep := &wire.Reply{Tid: q.Tid}
		if fs := q.In.File(); fs != nil && fs.Locks != nil {
			if r.probeHolders(q) {
				return parked
			}
			if h, found := fs.Locks.Test(q.Lock, q.Session.ID()); found {
				rep.Lock = wire.FileLock{Type: h.Type, Flock: q.Lock.Flock, Owner: h.Owner.Token, Start: h.Start, End: h.End}
				if r.sameHost(q.Session, h.Owner.Client) {
					rep.Lock.PID = h.PID // of another host's it would name a process that is not meant
				}
			}
		}
		q.Reply(rep)
		return ok
	},
}

// awaitFileLock parks q, which the table has queued. The inode stays while its table has
// entries (Inode.Held), so no pin is needed.
func (r *Rank) awaitFileLock(q *request.Request, id uint64) errno.Code {
	if ext(q).cancel {
		_, _, woken := q.In.File().Locks.Cancel(q.Session.ID(), id, ext(q).place)
		r.grantFileLocks(q.In, woken, 0)
		r.tidyFileLocks(q.In)
		return eINTR
	}
	r.flocking[id] = q
	r.yields.changed(&r.env.Timers, q.In, r.env.Now)
	if live(q.Session).queued == nil {
		live(q.Session).queued = map[wire.Tid]*request.Request{}
	}
	live(q.Session).queued[q.Tid] = q
	ext(q).since, ext(q).queued = r.env.Now, r.env.Wall
	if !q.Lock.Flock {
		r.deadlocks.Schedule(r.env.Now)
	}
	r.sessions.CheckAt(r.env.Now + r.sessions.Times.Revoke) // who is in its way may be silent: see wantedSince
	q.Unpin()                                               // so that the file can go to another rank meanwhile
	return q.Park("a file lock is held by others")
}

// sameHost reports whether a process id of the other client's host means something to s.
func (r *Rank) sameHost(s *sessions.Session, client uint64) bool {
	o := r.sessions.Find(client)
	if o == nil {
		return false
	}
	a, _, _ := strings.Cut(s.Host, ":")
	b, _, _ := strings.Cut(o.Host, ":")
	return a == b
}

// refusedFileLock notes that a lock of a stale session was in somebody's way who would not
// wait: who asks again and again waits too.
func (r *Rank) refusedFileLock(in *cache.Inode, q *request.Request) {
	in.File().Locks.Holders(q.Lock, q.Session.ID(), func(client uint64) {
		if s := r.sessions.Get(client); s != nil && s.State() == sessions.Stale && live(s).refused <= s.LastRenew {
			live(s).refused = r.env.Now
			r.sessions.CheckAt(r.env.Now + r.sessions.Times.Revoke)
		}
	})
}

// wantedSince is when the first of those began to wait for whom a file lock of s is in the
// way; 0: nobody. It decides when a stale session must go (4.7): one in whose way it is
// waits no longer than R, or V where that ends later.
func (r *Rank) wantedSince(s *sessions.Session) int64 {
	since := live(s).refused
	if since <= s.LastRenew {
		since = 0
	}
	for _, in := range r.lockFiles {
		in.File().Locks.Blocked(s.ID(), func(w *filelock.Waiter) bool {
			q := r.flocking[w.Req]
			if q == nil || q.Session == s {
				return false
			}
			since = timer.Earliest(since, max(ext(q).since, 1)) // those behind it came later
			return true
		})
	}
	return since
}

// grantFileLocks answers the requests whose turn has come. after is the end of a dead
// holder, durable before anybody hears of it.
func (r *Rank) grantFileLocks(in *cache.Inode, woken []filelock.Waiter, after journal.Pos) {
	r.yields.changed(&r.env.Timers, in, r.env.Now)
	for i := range woken {
		w := &woken[i]
		q := r.leftQueue(w.Req)
		if q == nil {
			continue
		}
		r.forgetPlaces()
		lock := q.Lock
		lock.Ticket = w.Ticket
		r.sessions.Send(q.Session, max(after, in.Stamp.For(q.Session.ID())), uint64(q.Tid), &wire.Reply{Tid: q.Tid, Lock: lock})
		q.Finish()
	}
}

func (r *Rank) tidyFileLocks(in *cache.Inode) {
	if in.File() != nil && in.File().Locks != nil && in.File().Locks.Empty() {
		in.File().Locks = nil
		i, last := in.File().LockIndex, len(r.lockFiles)-1
		r.lockFiles[i], r.lockFiles[last] = r.lockFiles[last], nil
		r.lockFiles = r.lockFiles[:last]
		if i < last {
			r.lockFiles[i].File().LockIndex = i
		}
		r.cache.Touch(in)
		r.noteStray(in)
	}
}

func (r *Rank) newLockTable(in *cache.Inode) {
	in.File().Locks, in.File().LockIndex = r.flocks.NewTable(), len(r.lockFiles)
	r.lockFiles = append(r.lockFiles, in)
}

// onLockCancel takes a waiting request back. One that was answered is over: to undo a grant
// that crossed the cancel would also take what its owner had there before (a read lock that was
// to become a write lock), so the client takes it as granted, or gives it back itself.
func (r *Rank) onLockCancel(s *sessions.Session, m *wire.LockCancel) {
	if r.recovery.Running() { // it has not begun yet
		r.dropClaims(s, func(c *lockClaim) bool {
			return c.Waiting && r.cancelled(s, m, &wire.Request{Op: wire.OpSetlk, Tid: c.Tid})
		})
	}
	if q := live(s).queued[m.Tid]; q != nil {
		if r.cancelLater(s, m, q.In) {
			return
		}
		r.cancelled(s, m, q.Request)
		r.stopWaiting(q)
		return
	}
	for _, q := range r.requests.Parked(s) { // it waits for the inode, or for iflock
		if q.Tid == m.Tid && q.Op == wire.OpSetlk && q.Lock.Ticket != 0 {
			ext(q).cancel = true // a place may be kept for it, which would later get the lock
			return
		}
		if r.cancelled(s, m, q.Request) {
			q.Finish()
			return
		}
	}
}

// stopWaiting takes a request that was answered out of the queue of its file lock.
func (r *Rank) stopWaiting(q *request.Request) {
	in, id, place, client := q.In, q.ID(), ext(q).place, q.Session.ID()
	r.leftQueue(id)
	q.Finish()
	_, _, woken := in.File().Locks.Cancel(client, id, place)
	r.grantFileLocks(in, woken, 0)
	r.tidyFileLocks(in)
}

// leftQueue forgets that a request waits in the queue of a file lock; nil: it does not.
func (r *Rank) leftQueue(id uint64) *request.Request {
	q := r.flocking[id]
	if q != nil {
		delete(r.flocking, id)
		delete(live(q.Session).queued, q.Tid)
	}
	return q
}

// cancelled reports whether q is what m takes back, and answers it then.
func (r *Rank) cancelled(s *sessions.Session, m *wire.LockCancel, q *wire.Request) bool {
	if q.Tid != m.Tid || q.Op != wire.OpSetlk {
		return false
	}
	r.sessions.Send(s, 0, uint64(q.Tid), &wire.Reply{Tid: q.Tid, Errno: uint32(eINTR)})
	return true
}

// dropFileLocks forgets what a session holds and awaits. A dead one's are given on only
// behind the position that ends it, which follows its fence.
func (r *Rank) dropFileLocks(s *sessions.Session, after journal.Pos) {
	for _, in := range slices.Clone(r.lockFiles) { // also where it has no cap any more
		if in.File().Locks == nil || !in.File().Locks.Holds(s.ID()) {
			continue
		}
		woken, dropped := in.File().Locks.DropClient(s.ID())
		for _, w := range dropped {
			r.leftQueue(w.Req)
		}
		r.grantFileLocks(in, woken, after)
		r.tidyFileLocks(in)
	}
}

// tickFileLocks does what is due for file locks.
func (r *Rank) tickFileLocks() {
	r.lockProbes.expire(&r.env.Timers, r.env.Now)
	r.endYields()
	if r.env.State == stateActive {
		r.deadlocks.Tick(r.env.Now)
	}
}
