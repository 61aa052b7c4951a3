package locksvc

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// A client that alone keeps locking a file gets a delegation, and then grants the file's locks itself.
// Meanwhile its part of the table stays as it was, with at least one lock. So the file stays cached, and
// an export or an eviction treats the client like any holder. To others, the delegation is a shared or
// exclusive lock on the whole file, and no request that conflicts with it reads the table.

const waitReturn = "the file's locks are recalled from the mount that grants them"

// dumpPauseNs keeps a file from being delegated again before Dump is called again.
const dumpPauseNs = 100e6

type delegation struct {
	in       *cache.Inode
	session  *sessions.Session
	mode     wire.LockType // the strongest lock that the client may grant
	ticket   uint64
	until    int64
	recalled bool
	wanted   bool  // by another client
	answerBy int64 // non-blocking requests wait until then; 0: there has been none
	returned waits.List

	queriesUntil   int64 // if not 0, it is for queries only, and over then; see queries.go
	hasPlaceholder bool
}

// asLock returns the lock that d stands for, in one of the two name spaces.
func (d *delegation) asLock(flock bool) wire.FileLock {
	return wire.FileLock{Type: d.mode, Flock: flock, End: filelock.EOF}
}

// delegations are those of one rank.
type delegations struct {
	byFile      map[*cache.Inode]*delegation
	expiring    []*delegation // by until; some have ended
	due         timer.Timer
	users       soleUsers
	pausedUntil int64
}

// delegate follows a grant, and may add the file's delegation to its reply.
func (x *Service) delegate(q *request.Request, rep *wire.Reply) {
	mode, earned := x.delegations.users.granted(q.Ino, q.Lock.Type)
	if !earned || !x.mayDelegate(q) {
		return
	}
	if hasWriteLock(table(q.In)) {
		mode = wire.LockWrite
	}
	d := &delegation{in: q.In, session: q.Session, mode: mode, ticket: rep.Lock.Ticket, until: x.Env.Now + wire.LockTermNs}
	x.grantDelegation(q, d, rep)
}

func (x *Service) grantDelegation(q *request.Request, d *delegation, rep *wire.Reply) {
	all := &x.delegations
	rep.LocksDelegated = true
	rep.SharedLocksOnly = d.mode == wire.LockRead
	for _, flock := range []bool{false, true} { // the rank will not see the single locks (K3)
		q.Stamp = max(q.Stamp, x.Sessions.Absences.NoteLock(q.In, d.asLock(flock)))
	}
	x.Sessions.BeginLockTerm(q.Session)
	c := x.client(q.Session)
	c.delegations = append(c.delegations, d)
	all.byFile[q.In] = d
	all.expiring = append(all.expiring, d)
	x.Env.Timers.Advance(&all.due, d.until)
}

func hasWriteLock(t *filelock.Table) bool {
	return slices.ContainsFunc(slices.Concat(t.Held(false), t.Held(true)), func(h filelock.Held) bool {
		return h.Type == wire.LockWrite
	})
}

func (x *Service) mayDelegate(q *request.Request) bool {
	s, t := q.Session, table(q.In)
	mayHold := x.Graph.Count(s.ID()) + (len(x.client(s).delegations)+1)*wire.MaxDelegatedLocks
	switch {
	case s.Features&wire.ClientLockTerm == 0 || q.Reclaims() || x.Env.Now < x.delegations.pausedUntil:
		return false
	case mayHold >= x.DelegateBelow:
		return false
	case t != nil && (t.Len() > wire.MaxDelegatedLocks/2 || !onlyHolder(t, s)):
		return false
	}
	return !x.mayCostClaims(q.In)
}

func onlyHolder(t *filelock.Table, s *sessions.Session) bool {
	return len(t.Waiting(false))+len(t.Waiting(true)) == 0 && slices.Equal(t.Clients(), []uint64{s.ID()})
}

// mayCostClaims reports whether a lock on the whole file could end a claim of a client that is still
// expected back.
func (x *Service) mayCostClaims(in *cache.Inode) bool {
	absences := &x.Sessions.Absences
	if !absences.WatchesLocks(in) {
		return false
	}
	x.Env.Work(absences.Len() / locksPerUnit)
	return slices.ContainsFunc(absences.Standing(), func(a *record.Absence) bool {
		_, listed := slices.BinarySearch(a.Locked, in.Ino())
		return (listed || a.Unknown) && x.Env.Wall.Sec < a.Awaited && !in.Rec.ChangedSince(a.Fence)
	})
}

// delegationAgainst returns the delegation that keeps a lock request from the table, or nil.
func (x *Service) delegationAgainst(q *request.Request) *delegation {
	d := x.delegations.byFile[q.In]
	switch {
	case d == nil || d.session == q.Session:
		return d
	case q.Lock.Type == wire.LockUnlock, q.Lock.Type == wire.LockRead && d.mode == wire.LockRead:
		return nil
	}
	return d
}

// awaitReturn parks q while a delegation is against it. A request that must not block waits no longer
// than for a probe, and then gets EAGAIN.
func (x *Service) awaitReturn(q *request.Request) errno.Code {
	x.delegations.users.asked(q.Ino, q.Session.ID(), x.Env.Now)
	d := x.delegationAgainst(q)
	if d == nil {
		return errno.OK
	}
	if d.queriesUntil != 0 {
		return x.awaitQueries(q, d)
	}
	x.recall(d)
	if d.session == q.Session {
		d.returned.Wait(q.Waker())
		return q.Park(waitReturn)
	}
	d.wanted = true
	x.Sessions.Review(d.session)
	if q.Op == wire.OpSetlk && q.Lock.Flock {
		// As at any conflict, the owner's old flock goes first. Only the split of a range could fail.
		granted, _ := table(q.In).Unlock(q.Lock, q.Session.ID())
		x.changed(q.In, granted, 0)
	}
	if q.Op == wire.OpSetlk && q.Lock.Wait {
		d.returned.Wait(q.Waker())
		return q.Park(waitReturn)
	}
	d.answerBy = cmp.Or(d.answerBy, x.Env.Now+probeLimitNs)
	if x.Env.Now >= d.answerBy {
		return errno.EAGAIN
	}
	d.returned.Wait(q.Waker())
	return q.ParkUntil(d.answerBy, waitReturn)
}

func (x *Service) recall(d *delegation) {
	if !d.recalled && d.session.Alive() {
		d.recalled = true
		x.Sessions.Send(d.session, 0, 0, &wire.LocksRecall{Ino: d.in.Ino(), Ticket: d.ticket})
	}
}

func (x *Service) expireDelegations() {
	all := &x.delegations
	for ; len(all.expiring) > 0; all.expiring = all.expiring[1:] {
		d := all.expiring[0]
		if all.byFile[d.in] != d {
			continue
		}
		if d.until > x.Env.Now {
			x.Env.Timers.Set(&all.due, d.until)
			return
		}
		if d.queriesUntil != 0 && x.Env.Now >= d.queriesUntil {
			x.endQueries(d)
		} else {
			x.recall(d)
		}
	}
	x.Env.Timers.Stop(&all.due)
}

// expireForDump has the next tick recall d.
func (x *Service) expireForDump(d *delegation) {
	all := &x.delegations
	all.pausedUntil = x.Env.Now + dumpPauseNs
	if d.until > x.Env.Now {
		d.until = x.Env.Now
		all.expiring = slices.Insert(all.expiring, 0, d)
	}
}

// recallFromSuccessor asks the new process of a mount, which knows the locks but not the delegations.
func (x *Service) recallFromSuccessor(s *sessions.Session) {
	held := x.client(s).delegations
	if len(held) > 0 && s.Features&(wire.ClientLockTerm|wire.ClientLockDelegation) == 0 {
		x.Sessions.Evict(s, "its new process is of an older version, which cannot return file locks")
		return
	}
	for _, d := range held {
		d.recalled = false
		x.recall(d)
	}
}

// OnReturn puts the client's locks into the table. A return that has crossed a recall comes twice.
func (x *Service) OnReturn(s *sessions.Session, m *wire.LocksReturn) {
	d := x.delegations.byFile[x.Cache.Inode(m.Ino)]
	if d == nil || d.session != s || d.ticket != m.Ticket {
		return
	}
	if d.queriesUntil != 0 {
		x.endQueries(d)
		return
	}
	if len(m.Locks) > wire.MaxDelegatedLocks {
		x.Sessions.Evict(s, "it has granted itself too many file locks")
		return
	}
	defer x.countWork()
	t := table(d.in)
	t.DropClient(s.ID())
	for _, l := range m.Locks {
		l.Ticket = min(l.Ticket, d.ticket)
		if err := t.Arrive(l, s.ID(), false); err != nil {
			x.Env.Errorf("session %v, %v: %v", s.Instance, m.Ino, err)
		}
	}
	x.endDelegation(d)
	x.changed(d.in, nil, 0)
}

// endDroppedDelegation ends the delegation of a file whose table has lost the holder's locks.
func (x *Service) endDroppedDelegation(in *cache.Inode) {
	if d := x.delegations.byFile[in]; d != nil && !table(in).Holds(d.session.ID()) {
		x.endDelegation(d)
	}
}

func (x *Service) endDelegation(d *delegation) {
	delete(x.delegations.byFile, d.in)
	if c := x.clients[d.session]; c != nil {
		c.delegations = slices.DeleteFunc(c.delegations, func(other *delegation) bool { return other == d })
	}
	d.returned.Wake()
}
