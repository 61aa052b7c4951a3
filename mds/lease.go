package mds

import (
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// author is the session of who asked for q, perhaps by way of another rank.
func (q *request) author() *sessions.Session {
	if q.prep != nil && q.prep.author != nil {
		return q.prep.author
	}
	return q.sess
}

// keepLeases lets the author keep its leases on the names that it holds x: until the row is
// at rest they stand in nobody's way, and then it most often allows them.
func (q *request) keepLeases() {
	for _, dn := range q.pinnedDn[:q.nDn] {
		if len(dn.Leases()) > 0 && dn.Lock[0].HeldBy(q.set.Owner) == locker.X {
			if l := dn.LeaseOf(q.author()); l != nil && l.RevokedAt == 0 {
				l.Kept = true
			}
		}
	}
}

// recheckLeases looks again at the names that q was to change: a lease of its author that
// counted for nothing meanwhile counts again.
func (r *Rank) recheckLeases(q *request) {
	for _, dn := range q.pinnedDn[:q.nDn] {
		if len(dn.Leases()) > 0 {
			if l := dn.LeaseOf(q.author()); l != nil {
				r.engine.Changed(dn)
				r.engine.Reissue(dn)
			}
		}
	}
}

// runAgain runs a request that has waited. What it holds of names it may let go before it has looked them up again,
// since the other directory is on its way to another rank, say: its author's leases count again then, too.
func (r *Rank) runAgain(q *request) {
	q.woken = false
	var names [8]*cache.Dentry
	n := 0
	for i := 0; q.alive && i < q.set.Len(); i++ {
		if dn, is := q.set.At(i).Object().(*cache.Dentry); is && len(dn.Leases()) > 0 && n < len(names) {
			names[n] = dn
			n++
		}
	}
	r.run(q)
	for _, dn := range names[:n] {
		if !dn.Dropped() {
			r.engine.Changed(dn)
			r.engine.Reissue(dn)
		}
	}
}

// inQuiet holds an update back during a quiet period.
func (r *Rank) inQuiet(q *request) bool {
	if !r.sessions.Quiet() || !q.Op.Mutates() && q.Op < firstOwnOp || q.replay {
		return false
	}
	r.sessions.AfterQuiet(r.waker(q))
	return true
}

// requestHost gives sessions and recovery the request pipeline and the checks of keys.
type requestHost struct{ *Rank }

func (r requestHost) Kill(s *sessions.Session)                     { r.killRequests(s) }
func (r requestHost) Receive(s *sessions.Session, m *wire.Request) { r.request(s, m) }
func (r requestHost) Replay(s *sessions.Session, m *wire.Request, done func()) {
	r.replayed = done
	r.execute(s, m, true)
}
func (r requestHost) AnswerCompleted(s *sessions.Session, m *wire.Request, ino wire.Ino) {
	r.answerDone(s, m, ino)
}
func (r requestHost) WithinScope(s *sessions.Session, done func(subtree.Place)) func(subtree.Place) {
	return r.withinScope(s, done)
}
func (r requestHost) MayReplayFlush(s *sessions.Session, in *cache.Inode) bool {
	return r.mayReplayFlush(s, in)
}
func (r requestHost) MayWrite(s *sessions.Session, in *cache.Inode) bool {
	return s.Policy == nil || s.Policy.MayWrite(accessFacts(in, confine.Unknown))
}
