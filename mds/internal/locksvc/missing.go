package locksvc

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
)

// Delays reports whether a client that is not silent itself waits for a file lock because of s (K6).
func (x *Service) Delays(s *sessions.Session) bool {
	if slices.ContainsFunc(x.client(s).delegations, func(d *delegation) bool { return d.wanted }) {
		return true
	}
	if len(x.waiters) == 0 || !x.usesLocks(s) {
		return false
	}
	return slices.ContainsFunc(x.contended(), func(in *cache.Inode) bool { return x.delaysAt(in, s) })
}

func (x *Service) usesLocks(s *sessions.Session) bool {
	return x.Graph.Count(s.ID()) > 0 || len(x.client(s).waiters) > 0
}

func (x *Service) delaysAt(in *cache.Inode, s *sessions.Session) (delays bool) {
	present := func(w *waiter) bool { return w != nil && w.Session != s && w.Session.State() == sessions.Open }
	x.scan(in).Blocked(s.ID(), func(blocked *filelock.Waiter) bool {
		delays = delays || present(x.waiters[blocked.Req])
		return delays
	})
	if delays || !table(in).MayYield() {
		return delays
	}
	queue := x.waitersOf(in) // a request for a free range may be letting one of s go first
	first := slices.IndexFunc(queue, func(w *waiter) bool { return w.Session == s })
	return first >= 0 && slices.ContainsFunc(queue[first:], func(w *waiter) bool { return present(w) && w.yieldUntil != 0 })
}

// reviewMissing follows a change of a file's locks or queue, after which a missing session may be in the way.
func (x *Service) reviewMissing(in *cache.Inode) {
	if len(x.waiters) == 0 {
		return
	}
	for _, s := range x.Sessions.Missing() {
		if x.usesLocks(s) && table(in).Holds(s.ID()) {
			x.Sessions.Review(s)
		}
	}
}
