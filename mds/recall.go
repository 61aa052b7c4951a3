package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// RECALL (4.8) is a hint: the client trims what it does not use. Correctness never rests on
// it; REVOKE is an order.

const (
	minCaps     = 100         // a session is left so many
	fewestCaps  = 4           // or so many while the cache overflows: one directory pins all its names
	recallEvery = int64(50e6) // pressure is looked at so often
)

// capFloor is how many caps a recall leaves a session.
func (r *Rank) capFloor() int {
	if r.cache.Overflowing() {
		return fewestCaps
	}
	return minCaps
}

// recallLeases revokes each session's oldest leases while all leases may pin more than an eighth of
// the cache, or the cache overflows. A lease pins its dentry and so the whole dirfrag.
func (r *Rank) recallLeases() {
	if r.env.Now < r.mem.nextLeaseAsk || r.env.State != stateActive || r.cache.Used() < r.cache.Limit()/2 {
		return
	}
	r.mem.nextLeaseAsk = r.env.Now + recallEvery
	total := 0
	for _, s := range r.sessions.All() {
		total += s.Leases.Len()
	}
	if !r.cache.Overflowing() && int64(total)*cache.LeaseBytes() < r.cache.Limit()/8 {
		return
	}
	for _, s := range r.sessions.All() {
		l := &s.Leases
		if s.State() != sessions.Open || l.Len() <= r.capFloor() {
			continue
		}
		for l.Revoking < min(l.Len()/4, sessions.RecallStep/r.sessions.Len()+1) {
			r.askLease(l.Oldest())
		}
	}
}

// recallUnderPressure looks at the end of a step whether caps must come back.
func (r *Rank) recallUnderPressure() {
	r.recallLeases()
	if r.env.Now < r.mem.nextAsk || r.env.State != stateActive {
		return
	}
	if over := r.cache.ExcessCaps(); over > 0 {
		r.mem.nextAsk = r.env.Now + recallEvery
		r.recall(over)
	}
}

// recall asks the sessions with most caps to trim over of them.
func (r *Rank) recall(over int) {
	most := slices.Clone(r.sessions.All())
	slices.SortStableFunc(most, func(a, b *sessions.Session) int { return b.Caps.Len() - a.Caps.Len() })
	for _, s := range most {
		if n := s.Caps.Len(); over <= 0 || n <= r.capFloor() {
			break
		}
		over -= r.recallFrom(s, over)
	}
}

// recallFrom asks s to trim up to n and returns how many are awaited of it now.
func (r *Rank) recallFrom(s *sessions.Session, n int) int {
	if s.State() != sessions.Open {
		return 0
	}
	v := r.mem.recaller.Ask(&s.Recall, min(n, s.Caps.Len()-r.capFloor()), r.env.Now)
	if v.Warn {
		r.logf(LogWarn, "session %v (%s) holds %d caps and does not give up what it is asked for", s.Instance, s.Host, s.Caps.Len())
	}
	if v.Send {
		r.sessions.Send(s, 0, 0, &wire.Recall{Max: uint32(s.Caps.Len() - v.Expected)})
	}
	return v.Expected
}

// tickRecall asks who holds more than a session may, and who was idle for long: an idle
// session is recalled to the least even without pressure, step by step.
func (r *Rank) tickRecall() (next int64) {
	for _, s := range r.sessions.All() {
		n := s.Caps.Len()
		if s.State() != sessions.Open || n <= minCaps {
			continue
		}
		if n > r.cfg.MaxCaps {
			r.recallFrom(s, n-r.cfg.MaxCaps)
			next = r.env.Now + 1e9
			continue
		}
		due := s.LastRequest + r.idleAfter()
		if due <= r.env.Now {
			r.recallFrom(s, n-minCaps)
			due = r.env.Now + 1e9
		}
		next = timer.Earliest(next, due)
	}
	if r.cache.ExcessCaps() > 0 {
		next = timer.Earliest(next, r.env.Now+recallEvery)
	}
	return next
}

// idleAfter: a session that has asked for nothing for so long is idle.
func (r *Rank) idleAfter() int64 { return r.sessions.Times.Autoclose() }
