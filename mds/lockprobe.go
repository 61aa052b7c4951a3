package mds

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

// lockRequest is the state of a setlk or getlk between its runs.
type lockRequest struct {
	probe      *lockProbe
	yieldUntil int64 // see maxYieldNs; 0: it has not yielded
}

// lockProbe is the round of probes of one request.
type lockProbe struct {
	silent []*sessions.Session // have not answered yet
	until  timer.Timer
	wake   func()
}

// lockProbes are the rounds of the last probeLimitNs, from the oldest unfinished one on.
type lockProbes struct {
	rounds []*lockProbe
	first  uint64 // Seq of rounds[0]
}

// probeHolders parks q until the other mounts whose locks conflict with it have been probed, and
// reports whether it did. A mount looks for its own closed files before it asks.
func (r *Rank) probeHolders(q *request.Request) bool {
	if ext(q).lock.probe == nil {
		var holders []*sessions.Session
		q.In.File().Locks.Holders(q.Lock, q.Session.ID(), func(client uint64) {
			s := r.sessions.Get(client)
			if s != nil && s != q.Session && s.State() == sessions.Open && s.Features&wire.ClientLockProbe != 0 && !live(s).probeOverdue {
				holders = append(holders, s)
			}
		})
		if len(holders) == 0 {
			return false
		}
		p := &r.lockProbes
		ext(q).lock.probe = &lockProbe{silent: slices.Compact(holders), wake: q.Waker()}
		r.env.Timers.Set(&ext(q).lock.probe.until, r.env.Now+probeLimitNs)
		for _, s := range ext(q).lock.probe.silent {
			r.sessions.Send(s, 0, 0, &wire.LockProbe{Ino: q.Ino, Seq: p.first + uint64(len(p.rounds))})
		}
		p.rounds = append(p.rounds, ext(q).lock.probe)
	}
	if len(ext(q).lock.probe.silent) == 0 {
		return false
	}
	q.Park("holders of a file lock are asked whether they have closed the file")
	return true
}

func (p *lockProbes) acked(timers *timer.Queue, s *sessions.Session, seq uint64) {
	live(s).probeOverdue = false
	if seq < p.first || seq-p.first >= uint64(len(p.rounds)) {
		return
	}
	round := p.rounds[seq-p.first]
	if i := slices.Index(round.silent, s); i >= 0 {
		if round.silent = slices.Delete(round.silent, i, i+1); len(round.silent) == 0 {
			round.wake()
		}
	}
	p.expire(timers, 0)
}

// expire drops the oldest rounds as far as they are finished or overdue.
func (p *lockProbes) expire(timers *timer.Queue, now int64) {
	for len(p.rounds) > 0 {
		if round := p.rounds[0]; len(round.silent) > 0 {
			if !round.until.Due(now) {
				return
			}
			for _, s := range round.silent {
				live(s).probeOverdue = true
			}
			round.silent = nil
			round.wake()
		}
		timers.Stop(&p.rounds[0].until)
		p.rounds[0] = nil
		p.rounds, p.first = p.rounds[1:], p.first+1
	}
}
