package request

import (
	"cmp"
	"fmt"
	"math"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Op is an operation. Both steps return OK, an error for the client, or a state such as Parked.
// An Op may also be an Aborter, or a fmt.Stringer that describes its request.
type Op interface {
	// Plan looks the objects up, starts to read the missing ones, and names the locks.
	Plan(q *Request) errno.Code
	// Apply runs with the locks held. It checks, changes the cache, commits and replies.
	Apply(q *Request) errno.Code
}

// Aborter is an Op that must clean up if the session of a parked request ends.
type Aborter interface{ Abort(q *Request) }

// Steps makes an Op of two functions.
func Steps(plan, apply func(*Request) errno.Code) Op { return &steps{plan, apply} }

type steps struct{ plan, apply func(*Request) errno.Code }

func (s *steps) Plan(q *Request) errno.Code  { return s.plan(q) }
func (s *steps) Apply(q *Request) errno.Code { return s.apply(q) }

// Request is an operation in progress. It is recycled when it ends, so keep a Ref to it.
type Request struct {
	*wire.Request
	Session *sessions.Session
	Author  *sessions.Session // whose leases it spares: Session, or the client of another rank's transaction
	Handler Op
	Locks   locker.LockSet
	Reason  string // why it last waited

	// What Plan found, for Apply.
	In, In2 *cache.Inode
	Dn, Dn2 *cache.Dentry
	Far     *wire.Far // the inode that Dn links to, if it is another rank's
	Remote  Remote    // set with Redirected and EXDEV

	Stamp  journal.Pos // what the reply depends on, apart from Pos
	Pos    journal.Pos // the end of its journal entry
	Listed int         // directory entries in its reply

	Replayed    bool // it was answered before a failover
	AllowFrag   bool // it may address a fragment of a local directory
	MustSucceed bool // it waits for the repair of damage, where others fail
	Authorised  bool // the rules of its key are not checked again
	Masked      bool // it addresses an ancestor of its key's path, and may see little of it

	woken, replied, admitted bool
	completed                bool      // its tid is in the completed set, so it cannot fail
	p                        *Pipeline // nil once it has ended
	slot                     int       // index in Session.Parked + 1
	began                    int64     // 0 once it is accounted for
	parkedAt                 int64
	redirected               bool
	held                     bool   // its reply has promised a hold
	verb                     string // of an internal request
	resume                   func() errno.Code
	done                     func()
	slow                     *SlowOp
	expires                  bool // at the alarm
	alarm                    timer.Timer
	versions                 *locker.LockSet
	multiStep                bool // it keeps its version locks
	states                   []any

	inodes             [8]*cache.Inode
	dentries           [8]*cache.Dentry
	nInodes, nDentries int
}

// Remote is an inode that a request needs and another rank has.
type Remote struct {
	Rank wire.Rank
	Ino  wire.Ino
	Frag *wire.Frag // if it is a fragment
}

// Ref refers to a request that may have ended.
type Ref struct {
	*Request
	id uint64
}

// Alive reports whether the request is still in progress.
func (r Ref) Alive() bool { return r.Request != nil && r.p != nil && r.ID() == r.id }

func (q *Request) Ref() Ref             { return Ref{q, q.ID()} }
func (q *Request) ID() uint64           { return q.Locks.Owner.Req }
func (q *Request) RequestTid() wire.Tid { return q.Tid }
func (q *Request) Began() int64         { return q.began }
func (q *Request) Alarm() int64         { return q.alarm.At() }
func (q *Request) Replied() bool        { return q.replied }
func (q *Request) IsInternal() bool     { return q.verb != "" }
func (q *Request) Verb() string         { return cmp.Or(q.verb, q.Op.String()) }

func (q *Request) String() string {
	if op, ok := q.Handler.(fmt.Stringer); ok {
		return op.String()
	}
	s := fmt.Sprintf("%s tid %d ino %v", q.Verb(), q.Tid&^wire.ReadTid, q.Ino)
	if q.Name != "" {
		s += fmt.Sprintf(" name %q", q.Name)
	}
	return s
}

// State returns the request's value of a type that a component owns. It lasts across waits.
func State[T any](q *Request) *T {
	for _, s := range q.states {
		if v, ok := s.(*T); ok {
			return v
		}
	}
	v := new(T)
	q.states = append(q.states, v)
	return v
}

// PinInode keeps in cached until the request ends or is planned again.
func (q *Request) PinInode(in *cache.Inode) *cache.Inode {
	in.Pin()
	q.inodes[q.nInodes] = in
	q.nInodes++
	return in
}

// PinDentry does so for a dentry.
func (q *Request) PinDentry(dn *cache.Dentry) *cache.Dentry {
	dn.Pin()
	q.dentries[q.nDentries] = dn
	q.nDentries++
	return dn
}

// UnpinLast undoes the latest PinInode.
func (q *Request) UnpinLast() {
	q.nInodes--
	q.p.Cache.Unpin(q.inodes[q.nInodes])
}

// Unpin drops all pins.
func (q *Request) Unpin() {
	for _, in := range q.inodes[:q.nInodes] {
		q.p.Cache.Unpin(in)
	}
	for _, dn := range q.dentries[:q.nDentries] {
		q.p.Cache.UnpinDentry(dn)
	}
	q.nInodes, q.nDentries = 0, 0
}

// XLockAll names all locks of in, so that no other request is about to use it.
func (q *Request) XLockAll(in *cache.Inode) {
	for i := range in.Lock {
		q.Locks.X(&in.Lock[i])
	}
}

// Disown makes the request's locks revoke its own client's caps and leases like any other's.
func (q *Request) Disown() { q.Locks.Owner.Client = math.MaxUint64 }

// keepLeases lets the author keep its leases on the dentries that it has xlocked. They block nobody
// until the lock is stable, and then it usually allows them.
func (q *Request) keepLeases() {
	for _, dn := range q.dentries[:q.nDentries] {
		if l := dn.LeaseOf(q.Author); l != nil && l.RevokedAt == 0 && q.Locks.Holds(&dn.Lock[0], locker.X) {
			l.Kept = true
		}
	}
}

// recheckLeases makes the author's leases count again where the request is no longer next.
func (q *Request) recheckLeases() {
	for _, dn := range q.dentries[:q.nDentries] {
		if dn.LeaseOf(q.Author) != nil {
			q.p.Caps.Refresh(dn)
		}
	}
}
