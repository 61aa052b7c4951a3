package mds

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/internal/cache"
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

// claimLocks notes what a session declares and looks for the files.
func (r *Rank) claimLocks(s *session, locks []wire.ReconnectLock) {
	said := s.live.said
	for _, l := range locks {
		s.live.parts++
		asked := r.now - int64(min(l.WaitedUs, 1<<40))*1000
		r.locate(l.Ino, 0, r.withinScope(s, func(p place) {
			s.live.parts--
			in := p.in
			if in == nil && s.state != sessDead && said == s.live.said && r.claimMoved(s, &l, p) {
				r.maybeReconnected()
				return
			}
			if in != nil && (in.IsSystem() || in.Purging) {
				in = nil
			}
			if s.state != sessDead && said == s.live.said {
				if in != nil {
					in.Pin()
				}
				s.live.claims = append(s.live.claims, lockClaim{l, in, asked})
			} // else it was fenced meanwhile, or says so again
			r.maybeReconnected()
		}))
	}
}

// claimMoved takes a claim of a file that another rank has, or is about to have given to us. true: nothing is to be
// claimed here now.
func (r *Rank) claimMoved(s *session, l *wire.ReconnectLock, p place) bool {
	switch {
	case p.m != nil: // it comes with the directory, if that comes
		i := slices.IndexFunc(s.live.coming, func(c coming) bool { return c.dir == p.m.Ino })
		if i < 0 {
			i = len(s.live.coming)
			s.live.coming = append(s.live.coming, coming{dir: p.m.Ino, attempt: p.m.Attempt, all: true})
		}
		s.live.coming[i].locks = append(s.live.coming[i].locks, *l)
	case p.rank != wire.NoRank && !l.Waiting:
		s.live.left = append(s.live.left, leftCap{l.Ino, p.rank}) // it was told there before it went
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
		s *session
		c lockClaim
	}
	var queue []waiter
	for _, s := range r.order {
		claims := s.live.claims
		s.live.claims = nil
		for _, c := range claims {
			if c.in != nil {
				defer r.cache.Unpin(c.in)
			} else if in := r.cache.Inode(c.Ino); in != nil && r.permittedCaps(s, in, caps.Pin) != 0 {
				c.in = in // clientreplay may have made it
			}
			switch {
			case s.state == sessDead || s.state == sessClosing:
			case c.Waiting:
				if s.alive() && !r.cfg.Wrong.Has(wrong.WaiterLostOnRestart) {
					queue = append(queue, waiter{s, c})
				}
			default:
				r.redeclare(s, &c)
			}
		}
	}
	ticketOf := func(w waiter) uint64 { return w.c.Lock.Ticket - 1 } // 0, not known: last
	slices.SortStableFunc(queue, func(a, b waiter) int {
		return cmp.Or(cmp.Compare(ticketOf(a), ticketOf(b)), cmp.Compare(a.c.asked, b.c.asked), cmp.Compare(a.s.seq, b.s.seq), cmp.Compare(a.c.Tid, b.c.Tid))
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
		if w.s.alive() {
			w.c.Lock.Wait = true
			r.request(w.s, &wire.Request{Tid: w.c.Tid, Op: wire.OpSetlk, Ino: w.c.Ino, Lock: w.c.Lock, Oldest: w.s.done.Oldest()})
		}
	}
}

// dropClaims forgets what a session that is gone had declared.
func (r *Rank) dropClaims(s *session, which func(*lockClaim) bool) {
	s.live.claims = slices.DeleteFunc(s.live.claims, func(c lockClaim) bool {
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
func (r *Rank) redeclare(s *session, c *lockClaim) {
	if r.cfg.Wrong.Has(wrong.LockLostOnRestart) {
		return
	}
	if c.in == nil || c.in.IsStub() {
		r.logf(LogError, "session %v: its file lock on %v, which is not there, is lost", s.instance, c.Ino)
		return
	}
	if c.in.EnsureFile().Locks == nil {
		r.newLockTable(c.in)
	}
	if err := c.in.File().Locks.Redeclare(c.Lock, s.client()); err != nil {
		r.logf(LogError, "session %v, %v: %v", s.instance, c.Ino, err)
	}
	r.tidyFileLocks(c.in)
}

// requeue puts a waiter back at the place of its ticket; false: it has none, and is asked for
// as if it were new.
func (r *Rank) requeue(s *session, c *lockClaim) bool {
	if c.Lock.Ticket == 0 || c.in == nil || c.in.IsStub() {
		return false
	}
	c.Lock.Wait = true
	q := r.newRequest(s, &wire.Request{Tid: c.Tid, Op: wire.OpSetlk, Ino: c.Ino, Lock: c.Lock, Oldest: s.done.Oldest()}, false)
	q.in = c.in
	if c.in.EnsureFile().Locks == nil {
		r.newLockTable(c.in)
	}
	id := q.set.Owner.Req
	if err := c.in.File().Locks.RedeclareWaiter(c.Lock, s.client(), id); err != nil {
		r.logf(LogError, "session %v, %v: %v", s.instance, c.Ino, err)
		r.tidyFileLocks(c.in)
		r.finish(q)
		return false
	}
	q.place, q.told = c.Lock.Ticket, true
	r.awaitFileLock(q, id)
	return true
}
