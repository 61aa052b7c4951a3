package locksvc

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// claim is a lock or a wait that a client has declared.
type claim struct {
	wire.ReconnectLock
	session *sessions.Session
	in      *cache.Inode // pinned; nil: not found
	asked   int64
}

func (l *claim) pin(in *cache.Inode) {
	if in != nil && !in.IsStub() && !in.IsSystem() && !in.Purging {
		l.in = in
		in.Pin()
	}
}

func (x *Service) unpin(claims []claim) {
	for _, l := range claims {
		if l.in != nil {
			x.Cache.Unpin(l.in)
		}
	}
}

// byTurn orders grants before waiters, and those by ticket. Waiters without one (0) come last.
func byTurn(a, b claim) int {
	if a.Waiting == b.Waiting {
		return cmp.Or(cmp.Compare(a.Lock.Ticket-1, b.Lock.Ticket-1), cmp.Compare(a.asked, b.asked), cmp.Compare(a.Tid, b.Tid))
	} else if a.Waiting {
		return 1
	}
	return -1
}

// Claim takes a lock that a client declares after a failover. A waiter asked at the given time.
func (x *Service) Claim(s *sessions.Session, l wire.ReconnectLock, at subtree.Place, asked int64) {
	c := x.client(s)
	if row := at.Undecided; row != nil { // the lock is installed if that import commits
		next := cmp.Or(c.incoming[row.Ino], &incoming{attempt: row.Attempt, complete: true})
		next.locks, c.incoming[row.Ino] = append(next.locks, l), next
		if !l.Waiting {
			return
		}
	}
	c.claims = append(c.claims, claim{ReconnectLock: l, session: s, asked: asked})
	c.claims[len(c.claims)-1].pin(at.Inode)
}

// DropClaims forgets all that s has declared.
func (x *Service) DropClaims(s *sessions.Session) {
	if c := x.clients[s]; c != nil {
		x.unpin(c.claims)
		c.claims = nil
		clear(c.incoming)
	}
}

// Restore rebuilds the tables from the claims and starts granting. A session that is being fenced
// keeps its locks until then. The granted locks are installed in a job, for which lock requests wait.
func (x *Service) Restore() {
	granted := x.takeClaims(false)
	x.importing++
	x.Env.Do(env.Each(granted, func(l claim) {
		x.place(&l)
		switch {
		case l.session.Closed():
		case l.in == nil:
			x.Env.Errorf("session %v: its file lock on %v, which is not there, is lost", l.session.Instance, l.Ino)
		default:
			x.accepted(&l, x.ensureTable(l.in).Redeclare(l.Lock, l.session.ID()))
		}
		x.unpin([]claim{l})
	}, x.restoreWaiters))
}

// takeClaims removes the claims of waiters or those of granted locks, and returns them in order.
func (x *Service) takeClaims(waiting bool) (claims []claim) {
	for _, s := range x.Sessions.All() {
		if c := x.clients[s]; c != nil {
			c.claims = slices.DeleteFunc(c.claims, func(l claim) bool {
				if l.Waiting == waiting {
					claims = append(claims, l)
				}
				return l.Waiting == waiting
			})
		}
	}
	slices.SortStableFunc(claims, byTurn)
	return claims
}

// place finds the file of a claim if client replay has created it.
func (x *Service) place(l *claim) {
	if in := x.Cache.Inode(l.Ino); l.in == nil && in != nil && x.Guard.PermittedCaps(l.session, in, caps.Pin) != 0 {
		l.pin(in)
	}
}

func (x *Service) restoreWaiters() {
	var unplaced []claim
	var roots []wire.Ino
	for _, s := range x.Sessions.All() {
		if c := x.clients[s]; c != nil {
			roots = slices.AppendSeq(roots, maps.Keys(c.incoming))
		}
	}
	claims := x.takeClaims(true)
	for i := range claims {
		l := &claims[i]
		x.place(l)
		if l.session.Alive() && !x.restoreWaiter(l) {
			unplaced = append(unplaced, *l)
		}
	}
	x.resumeImports(roots)
	for _, l := range unplaced {
		if l.session.Alive() {
			x.Receive(l.session, l.request(x.Env.Now))
		}
	}
	x.unpin(claims)
}

func (l *claim) request(now int64) *wire.Request {
	l.Lock.Wait = true
	return &wire.Request{Tid: l.Tid, Op: wire.OpSetlk, Ino: l.Ino, Lock: l.Lock, Oldest: l.session.Done.Oldest(),
		WaitedUs: uint64(max(now-l.asked, 0)) / 1000}
}

// accepted logs a claim that its table has rejected.
func (x *Service) accepted(l *claim, err error) bool {
	if err != nil {
		x.Env.Errorf("session %v, %v: %v", l.session.Instance, l.Ino, err)
	}
	return err == nil
}

// restoreWaiter reports whether it could put a waiter back in its place.
func (x *Service) restoreWaiter(l *claim) bool {
	if l.Lock.Ticket == 0 || l.in == nil {
		return false
	}
	q := x.New(l.session, l.request(x.Env.Now))
	q.In = l.in
	if !x.accepted(l, x.ensureTable(l.in).RedeclareWaiter(l.Lock, l.session.ID(), q.ID())) {
		q.Finish()
		return false
	}
	newWaiter(q, l.Lock.Ticket).told = true
	x.enqueue(q)
	return true
}

// resumeImports installs the locks of the imports that committed before the failover, and then
// thaws all tables.
func (x *Service) resumeImports(roots []wire.Ino) {
	slices.Sort(roots)
	roots = slices.Compact(roots)
	x.importing += len(roots) // and one of Restore
	x.afterImport.Wait(func() {
		x.Graph.Thaw()
		for _, in := range slices.Clone(x.files) {
			x.changed(in, table(in).Settle(), 0)
		}
	})
	for _, root := range roots {
		x.Open(root, func(in *cache.Inode) {
			if in != nil {
				x.Import(root, 0)
			}
			x.endImport()
		})
	}
	x.endImport()
}
