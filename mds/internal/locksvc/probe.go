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
// meanwhile was held during the request. A missing holder is evicted instead, and its fence is the answer.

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
			if s := x.Sessions.Get(id); s != nil && s != q.Session {
				x.probe(p, s, q.Ino)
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

// probe adds the holder of a lock to the next round, if it can be expected to answer.
func (x *Service) probe(p *probe, s *sessions.Session, ino wire.Ino) {
	switch c, all := x.client(s), &x.probes; {
	case slices.Contains(p.silent, c):
	case s.Missing():
		p.silent = append(p.silent, c)
		x.Sessions.Want(s)
	case s.State() == sessions.Open && s.Features&wire.ClientLockProbe != 0 && !c.probeOverdue:
		p.silent = append(p.silent, c)
		x.Sessions.Send(s, 0, 0, &wire.LockProbe{Ino: ino, Seq: all.first + uint64(len(all.rounds))})
	}
}

// endProbesAfterJobs answers for a session once its locks have been dropped. c may be nil.
func (x *Service) endProbesAfterJobs(s *sessions.Session, c *client) {
	if c == nil || len(x.probes.rounds) == 0 {
		return
	}
	x.Sessions.Then(s, func() {
		for _, p := range x.probes.rounds {
			p.answer(c)
		}
	})
}

func (p *probe) answer(c *client) {
	if i := slices.Index(p.silent, c); i >= 0 {
		if p.silent = slices.Delete(p.silent, i, i+1); len(p.silent) == 0 {
			p.wake()
		}
	}
}

// OnProbeAck takes a mount's answer.
func (x *Service) OnProbeAck(s *sessions.Session, seq uint64) {
	c := x.client(s)
	c.probeOverdue = false
	if n := seq - x.probes.first; n < uint64(len(x.probes.rounds)) {
		x.probes.rounds[n].answer(c)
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
