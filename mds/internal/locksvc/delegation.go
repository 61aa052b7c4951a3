package locksvc

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// A client that alone keeps locking a file gets a delegation, and then grants the file's locks itself.
// Meanwhile the table stays as it was, with at least one lock of that client. So the file stays cached,
// and an export or an eviction treats the client like any holder. No request reads such a table.

// dumpPauseNs keeps a file from being delegated again before Dump is called again.
const dumpPauseNs = 100e6

type delegation struct {
	in       *cache.Inode
	session  *sessions.Session
	ticket   uint64
	until    int64
	recalled bool
	wantedAt int64 // by another client; 0: not yet
	returned waits.List
}

// delegations are those of one rank.
type delegations struct {
	byFile      map[*cache.Inode]*delegation
	expiring    []*delegation // by until; some have ended
	due         timer.Timer
	users       soleUsers
	pausedUntil int64
}

// delegate follows a grant, and reports whether its client now has the file's delegation.
func (x *Service) delegate(q *request.Request, ticket uint64) bool {
	all := &x.delegations
	if !all.users.granted(q.Ino) || !x.mayDelegate(q) {
		return false
	}
	d := &delegation{in: q.In, session: q.Session, ticket: ticket, until: x.Env.Now + wire.LockTermNs}
	x.Sessions.BeginLockTerm(q.Session)
	c := x.client(q.Session)
	c.delegations = append(c.delegations, d)
	all.byFile[q.In] = d
	all.expiring = append(all.expiring, d)
	x.Env.Timers.Advance(&all.due, d.until)
	return true
}

func (x *Service) mayDelegate(q *request.Request) bool {
	s, t := q.Session, table(q.In)
	mayHold := x.Graph.Count(s.ID()) + (len(x.client(s).delegations)+1)*wire.MaxDelegatedLocks
	switch {
	case s.Features&wire.ClientLockTerm == 0 || q.Reclaims() || x.Env.Now < x.delegations.pausedUntil:
		return false
	case mayHold >= x.DelegateBelow || t.Len() > wire.MaxDelegatedLocks/2:
		return false
	case x.Sessions.Absences.WatchesLocks(q.In): // each lock must be compared with an absent client's
		return false
	}
	return len(t.Waiting(false))+len(t.Waiting(true)) == 0 && len(t.Clients()) == 1
}

// awaitReturn parks q while the locks of its file are delegated, and reports whether it did.
func (x *Service) awaitReturn(q *request.Request) bool {
	x.delegations.users.asked(q.Ino, q.Session.ID(), x.Env.Now)
	d := x.delegations.byFile[q.In]
	if d == nil {
		return false
	}
	x.recall(d)
	if d.session != q.Session {
		d.wantedAt = cmp.Or(d.wantedAt, x.Env.Now, 1)
		x.Sessions.CheckAt(x.Env.Now + x.Sessions.Times.Revoke) // the holder may be stale
	}
	d.returned.Wait(q.Waker())
	q.Park("the file's locks are recalled from the mount that grants them")
	return true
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
		x.recall(d)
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
	x.endDelegation(d.in)
	x.changed(d.in, nil, 0)
}

// endDelegation forgets the delegation of a file, if it has one.
func (x *Service) endDelegation(in *cache.Inode) {
	d := x.delegations.byFile[in]
	if d == nil {
		return
	}
	delete(x.delegations.byFile, in)
	if c := x.clients[d.session]; c != nil {
		c.delegations = slices.DeleteFunc(c.delegations, func(other *delegation) bool { return other == d })
	}
	d.returned.Wake()
}
