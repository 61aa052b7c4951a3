package locksvc

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// close() returns before the rank hears that its locks are gone. So before the rank refuses a
// request because of a lock, or reports one, it probes the holders' mounts, which send the
// unlocks that they owe and then acknowledge. One round is enough: a lock that is granted
// meanwhile was held during the request.

// probeLimitNs is how long a request waits for a silent mount. That mount is not probed again
// until it has answered.
const probeLimitNs = 500e6

// probe is the round of one request.
type probe struct {
	silent []*client // have not answered yet
	until  int64     // 0: not started
	wake   func()
}

// probes are the rounds from the oldest unfinished one on.
type probes struct {
	rounds []*probe
	first  uint64 // Seq of rounds[0]
	timer  timer.Timer
}

// probeHolders parks q until the other mounts whose locks conflict with it have been probed, and
// reports whether it did. A mount looks for its own closed files before it asks.
func (x *Service) probeHolders(q *request.Request) bool {
	p, all := request.State[probe](q), &x.probes
	if p.until == 0 {
		table(q.In).Holders(q.Lock, q.Session.ID(), func(id uint64) {
			s := x.Sessions.Get(id)
			if s == nil || s == q.Session || s.State() != sessions.Open || s.Features&wire.ClientLockProbe == 0 {
				return
			}
			if c := x.client(s); !c.probeOverdue && !slices.Contains(p.silent, c) {
				p.silent = append(p.silent, c)
				x.Sessions.Send(s, 0, 0, &wire.LockProbe{Ino: q.Ino, Seq: all.first + uint64(len(all.rounds))})
			}
		})
	}
	if len(p.silent) == 0 {
		return false
	}
	if p.until == 0 {
		p.until, p.wake, all.rounds = x.Env.Now+probeLimitNs, q.Waker(), append(all.rounds, p)
		x.Env.Timers.Advance(&all.timer, p.until)
	}
	q.Park("holders of a file lock are asked whether they have closed the file")
	return true
}

// OnProbeAck takes a mount's answer.
func (x *Service) OnProbeAck(s *sessions.Session, seq uint64) {
	c := x.client(s)
	c.probeOverdue = false
	if n := seq - x.probes.first; n < uint64(len(x.probes.rounds)) {
		p := x.probes.rounds[n]
		if i := slices.Index(p.silent, c); i >= 0 {
			if p.silent = slices.Delete(p.silent, i, i+1); len(p.silent) == 0 {
				p.wake()
			}
		}
		x.expireProbes()
	}
}

// expireProbes drops the oldest rounds as far as they are finished or overdue.
func (x *Service) expireProbes() {
	all := &x.probes
	for ; len(all.rounds) > 0; all.rounds, all.first = all.rounds[1:], all.first+1 {
		if p := all.rounds[0]; len(p.silent) > 0 {
			if p.until > x.Env.Now {
				x.Env.Timers.Set(&all.timer, p.until)
				return
			}
			for _, c := range p.silent {
				c.probeOverdue = true
			}
			p.silent = nil
			p.wake()
		}
	}
	x.Env.Timers.Stop(&all.timer)
}
