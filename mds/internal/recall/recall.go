// Package recall keeps clients from filling the cache (4.8). A RECALL asks a client to release caps
// that it does not use. Unlike a revoke it is a hint, and correctness never depends on it.
package recall

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	MinCaps    = 100 // a session may always keep this many,
	fewestCaps = 4   // or this many while the cache overflows
	maxStep    = 10_000

	IntervalNs = int64(50e6) // between two checks under pressure

	// A client that has released less than half of what it was asked for:
	waitNs  = int64(250e6) // is passed over for others after this,
	againNs = int64(5e9)   // is asked again after at most this,
	warnNs  = int64(60e9)  // and is reported after this.

	halfLifeNs   = int64(1e9) // of the two limits on recalled caps
	sessionLimit = 32_768
	rankLimit    = 65_536
)

// Budget is what a Recaller needs of cache.Cache.
type Budget interface {
	Used() int64
	Limit() int64
	Overflowing() bool
	ExcessCaps() int
	NumCaps() int
}

// Recaller decides whom to ask for how many caps and leases.
type Recaller struct {
	Env         *env.Env
	Cache       Budget
	Sessions    *sessions.Table
	RevokeLease func(*cache.Lease)
	MaxCaps     int // of one session
	MaxTotal    int // of all sessions, by the recovery budget; 0: no limit

	asked                map[*sessions.Session]progress
	recent               decay
	timer                timer.Timer
	nextCaps, nextLeases int64
	nextScan             int64 // of Tick
}

// progress describes the last RECALL of a session.
type progress struct {
	caps      int
	released  int // Session.Released at that time
	at        int64
	slowSince int64 // 0: it releases at least half
	recent    decay
}

func (r *Recaller) floor() int {
	if r.Cache.Overflowing() {
		return fewestCaps
	}
	return MinCaps
}

// Hurry makes the next Run look for caps, because a request has begun to wait for room.
func (r *Recaller) Hurry() { r.nextCaps = 0 }

// Run relieves pressure on the cache, beginning with the sessions that have most caps.
// While requests wait for room, it asks for regular ticks.
func (r *Recaller) Run(requestsWait bool) {
	excess := r.Cache.ExcessCaps()
	if over := r.Cache.NumCaps() - r.MaxTotal; over > 0 && r.MaxTotal > 0 {
		excess = max(excess, over+r.MaxTotal/16)
	}
	if requestsWait || excess > 0 {
		r.Env.TickBy(&r.timer, r.Env.Now+IntervalNs)
	}
	if !r.Env.Active() {
		return
	}
	if r.Env.Now >= r.nextLeases && r.Cache.Used() >= r.Cache.Limit()/2 {
		r.nextLeases = r.Env.Now + IntervalNs
		r.revokeLeases()
	}
	if excess <= 0 || r.Env.Now < r.nextCaps {
		return
	}
	r.nextCaps = r.Env.Now + IntervalNs
	list := slices.Clone(r.Sessions.All())
	slices.SortStableFunc(list, func(a, b *sessions.Session) int { return b.Caps.Len() - a.Caps.Len() })
	for _, s := range list {
		if excess > 0 && s.Caps.Len() > r.floor() && s.State() == sessions.Open {
			excess -= r.ask(s, excess)
		}
	}
}

// revokeLeases revokes each session's oldest leases while all leases may pin more than an eighth of
// the cache, or the cache overflows.
func (r *Recaller) revokeLeases() {
	total := 0
	for _, s := range r.Sessions.All() {
		total += s.Leases.Len()
	}
	if !r.Cache.Overflowing() && int64(total)*cache.LeaseBytes() < r.Cache.Limit()/8 {
		return
	}
	for _, s := range r.Sessions.All() {
		if l := &s.Leases; s.State() == sessions.Open && l.Len() > r.floor() {
			for l.Revoking < min(l.Len()/4, maxStep/r.Sessions.Len()+1) {
				r.RevokeLease(l.Oldest())
			}
		}
	}
}

// Tick recalls caps without pressure: from sessions that have too many or have long been idle.
func (r *Recaller) Tick() {
	r.Env.Timers.Stop(&r.timer)
	if r.Env.Now < r.nextScan {
		r.Env.TickBy(&r.timer, r.nextScan)
		return
	}
	r.nextScan = r.Env.NextScan(r.Sessions.Len())
	r.Env.Work(r.Sessions.Len() / 8)
	maps.DeleteFunc(r.asked, func(s *sessions.Session, _ progress) bool { return s.Ending() })
	for _, s := range r.Sessions.All() {
		due := r.Env.Now + 1e9
		switch n, idleAt := s.Caps.Len(), s.LastRequest+r.Sessions.Times.Autoclose(); {
		case s.State() != sessions.Open || n <= MinCaps:
			continue
		case n > r.MaxCaps:
			r.ask(s, n-r.MaxCaps)
		case idleAt <= r.Env.Now:
			r.ask(s, n-MinCaps)
		default:
			due = idleAt
		}
		r.Env.TickBy(&r.timer, due)
	}
}

// ask recalls up to n caps of s, and returns how many it should release soon.
func (r *Recaller) ask(s *sessions.Session, n int) int {
	if r.asked == nil {
		r.asked = map[*sessions.Session]progress{}
	}
	p, now := r.asked[s], r.Env.Now
	defer func() { r.asked[s] = p }()
	if owed := p.caps - (s.Released - p.released); owed <= p.caps/2 {
		p.slowSince = 0
	} else {
		p.slowSince = cmp.Or(p.slowSince, now)
		if now-p.at < waitNs {
			return owed
		} else if now-p.at < min((now-p.slowSince)/2, againNs) { // the pause doubles
			return 0
		}
	}
	n = min(n, s.Caps.Len()-r.floor(), maxStep, int(sessionLimit-p.recent.read(now)), int(rankLimit-r.recent.read(now)))
	if n <= 0 {
		return 0
	}
	if p.slowSince != 0 && now-p.slowSince >= warnNs {
		p.slowSince = now
		r.Env.Warnf("session %v (%s) holds %d caps and does not give up what it is asked for",
			s.Instance, s.Host, s.Caps.Len())
	}
	p.caps, p.released, p.at = n, s.Released, now
	p.recent.add(now, int64(n))
	r.recent.add(now, int64(n))
	r.Sessions.Send(s, 0, 0, &wire.Recall{Max: uint32(s.Caps.Len() - n)})
	return n
}

// decay is a counter that halves every halfLifeNs.
type decay struct{ n, at int64 }

func (d *decay) add(now, n int64) { d.n, d.at = d.read(now)+n, now }

func (d *decay) read(now int64) int64 {
	age := now - d.at
	halves := age / halfLifeNs
	if halves > 40 {
		return 0
	}
	n := d.n >> halves
	return n - n*(age%halfLifeNs)/(2*halfLifeNs) // linear between two halvings
}
