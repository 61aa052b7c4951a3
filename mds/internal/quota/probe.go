package quota

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// A probe that recalls delegations also sees deletions that other clients have yet to send. It
// slows those clients, so a quota gets exactBurst of them at once and then one per exactNs.
const (
	exactBurst = 4
	exactNs    = 1e9
)

// probe refuses requests without a round. Allowances that are out can only add to the usage, so a
// request that does not fit without them does not fit at all.
type probe struct {
	seq     uint64          // of the probe in progress; 0: none
	polled  map[uint64]bool // clients whose unlinked files it awaits
	pollEnd int64
	waiters waits.List

	done     uint64           // seq of the last one that has ended
	late     bool             // … which may have given up on some rank
	unlinked wire.QuotaAmount // … and what it found
	exactAt  int64            // each exact probe advances it by exactNs
}

func (s *Service) startProbe(a *account) {
	p := &a.probe
	if p.seq != 0 {
		return
	}
	p.seq, p.polled, p.pollEnd = s.Env.NewID(), map[uint64]bool{}, s.Env.Now+recallAgainNs
	s.Env.Work(len(a.holders))
	for id, h := range a.holders {
		if !h.unlinked.IsZero() && s.Sessions.Get(id).Alive() {
			p.polled[id] = true
		} else if !h.unlinked.IsZero() {
			a.holders[id] = holding{}
		}
	}
	for _, id := range slices.Sorted(maps.Keys(p.polled)) {
		s.Sessions.Send(s.Sessions.Get(id), 0, 0, &wire.QuotaRecall{Ino: a.dir.Ino(), Owner: a.owner, Seq: p.seq, Poll: true})
	}
	if len(p.polled) == 0 {
		s.endPoll(a)
	} else {
		s.Env.Timers.Advance(&s.timer, p.pollEnd)
	}
}

func (s *Service) onPolled(a *account, client uint64, answer holding) {
	if h, holds := a.holders[client]; holds && a.probe.polled[client] {
		h.unlinked, h.files = answer.unlinked, answer.files
		a.holders[client] = h
	}
	if a.probe.polled[client] && len(a.probe.polled) == 1 {
		s.endPoll(a)
	} else {
		delete(a.probe.polled, client)
	}
}

// endPoll reads the usage. The last report of a client that has not answered stands.
func (s *Service) endPoll(a *account) {
	p, now, read := &a.probe, s.Env.Now, s.PeekStats
	if p.exactAt = max(p.exactAt, now); p.exactAt < now+exactBurst*exactNs-exactNs/2 {
		p.exactAt, read = p.exactAt+exactNs, s.ReadStats
	}
	p.polled, p.unlinked = nil, a.unlinked()
	read(a.dir.Ino(), func() {
		p.done, p.seq, p.late = p.seq, 0, s.Env.Now >= now+rstat.TimeoutNs*3/4
		p.waiters.Wake()
	})
}
