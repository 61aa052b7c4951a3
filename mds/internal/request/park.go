package request

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/trace"
)

// Reasons for which requests wait.
const (
	WaitLock      = "lock"
	WaitCaps      = "caps of others must come back"
	WaitFileLock  = "a file lock is held by others"
	WaitNumbers   = "inode numbers are being journaled"
	WaitQuiet     = "clients from before the failover may still cache what it changes"
	WaitDir       = "directory is being read"
	WaitHeader    = "directory header is being read"
	WaitInode     = "inode is being read"
	WaitInline    = "the file's data is moving from its inode to an object"
	WaitIndex     = "inode is being looked for by number"
	WaitMap       = "a newer map is needed to tell which rank allocated the inode"
	WaitImport    = "the directory is on its way from another rank"
	WaitExport    = "the directory is on its way to another rank"
	WaitSplit     = "entries are moving between the fragments of the directory"
	WaitAncestors = "other ranks are asked for its ancestors"
	WaitRoom      = "the cache is full: clients were asked to give up caps"
	WaitBacklog   = "too much of the journal is not durable yet"
	WaitUntrimmed = "the journal is too long: directories are not written yet"
	WaitPurge     = "too many deleted files wait for their data to be removed"
	WaitCompleted = "the client has too many completed requests behind an unfinished one"
)

var stages = map[string]string{
	WaitLock: "lock", WaitCaps: "caps", WaitDelegation: "caps", WaitFileLock: "file-lock", WaitQuiet: "quiet",
	WaitNumbers: "numbers", WaitBacklog: "journal", WaitUntrimmed: "object", WaitPurge: "object",
	WaitDir: "object", WaitHeader: "object", WaitInode: "object", WaitIndex: "object", WaitInline: "object",
}

// Stage classifies the wait for `capstan why`.
func (q *Request) Stage() string { return cmp.Or(stages[q.Reason], "rank") }

// Park releases the request's locks and records why it waits. The caller arranges for a Wake.
func (q *Request) Park(reason string) errno.Code {
	q.Unlock()
	return q.ParkLocked(reason)
}

// Unlock releases all locks.
func (q *Request) Unlock() {
	q.Locks.Release(q.p.Engine)
	q.releaseVersions()
	q.recheckLeases()
}

// ParkUntil is Park with a Wake at the given time, unless one comes sooner.
func (q *Request) ParkUntil(at int64, reason string) errno.Code {
	q.p.Env.Timers.Set(&q.alarm, at)
	q.p.sleeping = append(q.p.sleeping, q)
	return q.Park(reason)
}

// KeepLocksUntil follows the reply, and ends the request at the given time.
func (q *Request) KeepLocksUntil(at int64) errno.Code {
	q.p.Env.Timers.Set(&q.alarm, at)
	q.p.sleeping, q.expires = append(q.p.sleeping, q), true
	return errno.Detached
}

// Tick wakes or ends the requests whose time has come.
func (p *Pipeline) Tick() {
	p.expireHolds()
	p.sleeping = slices.DeleteFunc(p.sleeping, func(q *Request) bool {
		if due := q.alarm.Due(p.Env.Now); due && q.expires {
			q.Finish()
		} else if due {
			q.Wake()
		}
		return q.alarm.At() <= p.Env.Now
	})
}

// ParkLocked is Park, but keeps the locks.
func (q *Request) ParkLocked(reason string) errno.Code {
	if q.p.Observer != nil {
		q.p.Observer.Parking(q, reason)
	}
	q.Reason, q.parkedAt = reason, q.p.Env.Now
	if q.p.Trace.On() {
		what := fmt.Sprintf("%v: %s", q, reason)
		if l := q.WaitingOn(); l != nil && reason == WaitLock {
			what += " " + l.String()
		}
		q.p.Trace.Add(q.Ino, q.Session, trace.Event{Kind: "park", Name: q.Name, What: what})
	}
	if q.slot == 0 {
		q.p.Env.Counts.Parked++
		q.Session.Parked = append(q.Session.Parked, q)
		q.slot = len(q.Session.Parked)
	}
	return errno.Parked
}

// Suspend is ParkLocked for a request that has made its change and must not start over. Whatever
// wakes it runs resume, which may return Parked again.
func (q *Request) Suspend(reason string, resume func() errno.Code) errno.Code {
	q.resume = resume
	return q.ParkLocked(reason)
}

// unpark takes constant time, since a session may have very many requests that wait.
func (q *Request) unpark() {
	if q.slot == 0 {
		return
	}
	list := q.Session.Parked
	must.Holdf(list[q.slot-1] == q, "%v: another request is in its slot", q.Op)
	last := list[len(list)-1].(*Request)
	list[q.slot-1], last.slot = last, q.slot
	q.Session.Parked, q.slot = slices.Delete(list, len(list)-1, len(list)), 0
}

// Requeue runs the request in the next Settle.
func (q *Request) Requeue() { q.p.ready = append(q.p.ready, q.Ref()) }

// Wake does so once, however often it is called.
func (q *Request) Wake() {
	if !q.woken {
		q.woken = true
		q.Requeue()
	}
}

// Waker returns a function that wakes the request unless it has ended.
func (q *Request) Waker() func() {
	ref := q.Ref()
	return func() {
		if ref.Alive() {
			q.Wake()
		}
	}
}

// AwaitRead parks the request for a read of dirfrags.
func (q *Request) AwaitRead(wait dirfrag.Wait) errno.Code {
	if e := q.Admit(); e != errno.OK {
		return e
	}
	wait(q.Waker())
	return q.Park(WaitDir)
}

// AwaitExport parks it until x ends, unless x is nil, the request drives it, or x waits for its Fx.
func (q *Request) AwaitExport(x *subtree.Export) errno.Code {
	if x == nil || x.Req == q.ID() || q.Async() {
		return errno.OK
	}
	x.Wait(q.Waker())
	return q.Park(WaitExport)
}

// AwaitImport parks it until the authority over a subtree is decided.
func (q *Request) AwaitImport(row *subtree.Row) errno.Code {
	row.Wait(q.Waker())
	return q.Park(WaitImport)
}

// AwaitSplit parks it until no entries move between the fragments of d.
func (q *Request) AwaitSplit(d *cache.Dir) errno.Code {
	if wait := q.p.Frags.Resume(d); wait != nil { // a failover interrupted the move
		if q.Refuses(q.p.Frags.FailsToList(d)) {
			return errno.EIO
		}
		return q.AwaitRead(wait)
	}
	q.p.Frags.AfterMove(d, q.Waker())
	return q.Park(WaitSplit)
}
