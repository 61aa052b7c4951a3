package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// File locks over a failover (4.13). They are in no journal: clients say what they hold and
// what they wait for. Tables stay frozen until all of that is in them, which is when the rank
// becomes active: a file may be one that clientreplay makes again.

// lockClaim is one declaration. The inode is pinned from when it was found.
type lockClaim struct {
	wire.ReconnectLock
	in    *cache.Inode
	asked int64 // of a waiter: when it asked, as far as its client can tell
}

// claimMoved takes a claim of a file that another rank has, or is about to have given to us. true: nothing is to be
// claimed here now.
func (r *Rank) claimMoved(s *sessions.Session, l *wire.ReconnectLock, p subtree.Place) bool {
	switch {
	case p.Undecided != nil: // it comes with the directory, if that comes
		i := slices.IndexFunc(live(s).coming, func(c coming) bool { return c.dir == p.Undecided.Ino })
		if i < 0 {
			i = len(live(s).coming)
			live(s).coming = append(live(s).coming, coming{dir: p.Undecided.Ino, attempt: p.Undecided.Attempt, all: true})
		}
		live(s).coming[i].locks = append(live(s).coming[i].locks, *l)
	default:
		return false
	}
	return !l.Waiting // whose request is asked for again
}

// reclaimLocks rebuilds grants and queues, before anything new is heard: grants as they are
// declared, then the waiters of all sessions in the order of their tickets, then those who
// had not heard of theirs, by when they asked. Who is being fenced has its locks until it is.
func (r *Rank) reclaimLocks() {
	type waiter struct {
		s *sessions.Session
		c lockClaim
	}
	var queue []waiter
	for _, s := range r.sessions.All() {
		claims := live(s).claims
		live(s).claims = nil
		for _, c := range claims {
			if c.in != nil {
				defer r.cache.Unpin(c.in)
			} else if in := r.cache.Inode(c.Ino); in != nil && r.permittedCaps(s, in, caps.Pin) != 0 {
				c.in = in // clientreplay may have made it
			}
			switch {
			case s.State() == sessions.Dead || s.State() == sessions.Closing:
			case c.Waiting:
				if s.Alive() && !r.cfg.Wrong.Has(wrong.WaiterLostOnRestart) {
					queue = append(queue, waiter{s, c})
				}
			default:
				r.redeclare(s, &c)
			}
		}
	}
	ticketOf := func(w waiter) uint64 { return w.c.Lock.Ticket - 1 } // 0, not known: last
	slices.SortStableFunc(queue, func(a, b waiter) int {
		return cmp.Or(cmp.Compare(ticketOf(a), ticketOf(b)), cmp.Compare(a.c.asked, b.c.asked), cmp.Compare(slices.Index(r.sessions.All(), a.s), slices.Index(r.sessions.All(), b.s)), cmp.Compare(a.c.Tid, b.c.Tid))
	})
	if r.cfg.Wrong.Has(wrong.QueueLostOnRestart) {
		slices.Reverse(queue)
		for i := range queue {
			queue[i].c.Lock.Ticket = 0
		}
	}
	var late []waiter
	for _, w := range queue {
		if !r.requeue(w.s, &w.c) {
			late = append(late, w)
		}
	}
	r.reclaimArrived()
	r.whenLocksArrived(func() {
		r.flocks.Thaw()
		for _, in := range slices.Clone(r.lockFiles) {
			r.grantFileLocks(in, in.File().Locks.Settle(), 0)
			r.tidyFileLocks(in)
		}
	})
	for _, w := range late {
		if w.s.Alive() {
			w.c.Lock.Wait = true
			r.requests.Receive(w.s, &wire.Request{Tid: w.c.Tid, Op: wire.OpSetlk, Ino: w.c.Ino, Lock: w.c.Lock, Oldest: w.s.Done.Oldest()})
		}
	}
}

// dropClaims forgets what a session that is gone had declared.
func (r *Rank) dropClaims(s *sessions.Session, which func(*lockClaim) bool) {
	live(s).claims = slices.DeleteFunc(live(s).claims, func(c lockClaim) bool {
		if !which(&c) {
			return false
		}
		if c.in != nil {
			r.cache.Unpin(c.in)
		}
		return true
	})
}

// redeclare puts a grant back.
func (r *Rank) redeclare(s *sessions.Session, c *lockClaim) {
	if r.cfg.Wrong.Has(wrong.LockLostOnRestart) {
		return
	}
	if c.in == nil || c.in.IsStub() {
		r.logf(LogError, "session %v: its file lock on %v, which is not there, is lost", s.Instance, c.Ino)
		return
	}
	if c.in.EnsureFile().Locks == nil {
		r.newLockTable(c.in)
	}
	if err := c.in.File().Locks.Redeclare(c.Lock, s.ID()); err != nil {
		r.logf(LogError, "session %v, %v: %v", s.Instance, c.Ino, err)
	}
	r.tidyFileLocks(c.in)
}

// requeue puts a waiter back at the place of its ticket; false: it has none, and is asked for
// as if it were new.
func (r *Rank) requeue(s *sessions.Session, c *lockClaim) bool {
	if c.Lock.Ticket == 0 || c.in == nil || c.in.IsStub() {
		return false
	}
	c.Lock.Wait = true
	q := r.requests.New(s, &wire.Request{Tid: c.Tid, Op: wire.OpSetlk, Ino: c.Ino, Lock: c.Lock, Oldest: s.Done.Oldest()})
	q.In = c.in
	if c.in.EnsureFile().Locks == nil {
		r.newLockTable(c.in)
	}
	id := q.ID()
	if err := c.in.File().Locks.RedeclareWaiter(c.Lock, s.ID(), id); err != nil {
		r.logf(LogError, "session %v, %v: %v", s.Instance, c.Ino, err)
		r.tidyFileLocks(c.in)
		q.Finish()
		return false
	}
	ext(q).place, ext(q).told = c.Lock.Ticket, true
	r.awaitFileLock(q, id)
	return true
}

type fileLockHost struct{ *Rank }

func (r *Rank) initFileLocks() {
	r.deadlocks = deadlock.New(waitGraph{r}, &r.env.Timers, r.cfg.Epoch)
	r.flocking, r.offers = map[uint64]*request.Request{}, map[wire.Ino]*offer{}
	r.flocks = filelock.NewGraph(r.cfg.Epoch, r.cfg.MaxFileLocks, r.cfg.Wrong)
	r.flocks.Freeze()
	r.sessions.Locks = fileLockHost{r}
}

func (r fileLockHost) Restore()                              { r.reclaimLocks() }
func (r fileLockHost) WantedSince(s *sessions.Session) int64 { return r.wantedSince(s) }
func (r fileLockHost) DropAll(s *sessions.Session, pos journal.Pos) {
	r.DropClaims(s)
	r.dropFileLocks(s, pos)
}
func (r fileLockHost) DropClaims(s *sessions.Session) {
	live(s).coming = nil
	r.dropClaims(s, func(*lockClaim) bool { return true })
}
func (r fileLockHost) Claim(s *sessions.Session, l wire.ReconnectLock, p subtree.Place, asked int64) {
	in := p.Inode
	if in == nil && r.claimMoved(s, &l, p) {
		return
	}
	if in != nil && (in.IsSystem() || in.Purging) {
		in = nil
	}
	if in != nil {
		in.Pin()
	}
	live(s).claims = append(live(s).claims, lockClaim{l, in, asked})
}
