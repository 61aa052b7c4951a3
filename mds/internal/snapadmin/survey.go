package snapadmin

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// surveyor has visits done by whichever rank has their inodes, in shared rounds.
type surveyor struct {
	env    *env.Env
	leader *cut.Leader

	queue  agenda.Agenda[*visit] // at most one for each creation, and a few batches of others
	wakeUp timer.Timer
	poll   bool // a round is wanted even without a visit, for what the answers carry
}

// finding is the result of a visit. It is empty in a cluster with ranks of version 0.3.0.
type finding struct {
	wire.SnapVisited
	missed bool // no rank has answered for giveUpNs
}

type visit struct {
	wire.SnapVisit
	finding
	since int64
	tries int
	hops  int
	done  func(finding)
}

// maxHops ends a way upward that outdated replicas lead in a circle.
const maxHops = 1024

func (s *surveyor) one(v wire.SnapVisit, done func(finding)) {
	s.queue.Add(s.env.Now, &visit{SnapVisit: v, since: s.env.Now, done: done})
	s.env.StepSoon()
}

// all returns the findings in the order of the visits.
func (s *surveyor) all(visits []wire.SnapVisit, done func([]finding)) {
	found := make([]finding, len(visits))
	ended := waits.Countdown(len(visits)+1, func() { done(found) })
	for i, v := range visits {
		s.one(v, func(f finding) {
			found[i] = f
			ended()
		})
	}
	ended()
}

// due reports whether run has work.
func (s *surveyor) due() bool {
	at := s.queue.Next()
	if at > s.env.Now && at != agenda.Never {
		s.env.Timers.Set(&s.wakeUp, at)
	}
	return s.poll || at <= s.env.Now
}

// run makes at most one round.
func (s *surveyor) run(next func()) {
	var batch []*visit
	var asked []wire.SnapVisit
	for s.queue.Next() <= s.env.Now && len(batch) < maxBatch {
		_, v := s.queue.Take()
		batch, asked = append(batch, v), append(asked, v.SnapVisit)
	}
	wanted := s.poll || len(batch) > 0
	s.poll = false
	ended := func(results []wire.SnapVisited, supported bool) {
		s.distribute(batch, results, supported)
		next()
	}
	if !wanted || s.leader.Inactive() != "" {
		ended(nil, true)
	} else {
		s.leader.Visit(asked, ended)
	}
}

func (s *surveyor) distribute(batch []*visit, results []wire.SnapVisited, supported bool) {
	byIndex := map[int]wire.SnapVisited{}
	for _, r := range results {
		if old, has := byIndex[int(r.Index)]; !has || old.Gone { // during a migration, one rank may miss it
			byIndex[int(r.Index)] = r
		}
	}
	for i, v := range batch {
		r, answered := byIndex[i]
		switch {
		case !supported:
			v.done(finding{})
		case answered:
			s.advance(v, r)
		case s.env.Now-v.since >= giveUpNs:
			v.done(finding{missed: true})
		default:
			s.queue.Add(s.env.Now+int64(retryNs)<<min(v.tries, 5), v)
			v.tries++
		}
	}
}

// advance ends a visit, or continues it where the rank has said.
func (s *surveyor) advance(v *visit, r wire.SnapVisited) {
	if v.hops == 0 {
		v.SnapVisited = r
	}
	v.Path, v.Counted, v.Exceeded = r.Path, v.Counted || r.Counted, cmp.Or(v.Exceeded, r.Exceeded)
	if r.Next == 0 || v.hops == maxHops {
		v.done(v.finding)
		return
	}
	v.hops++
	if v.Task == wire.VisitLocate {
		v.SnapVisit = wire.SnapVisit{Ino: r.Next, Task: wire.VisitLocate}
	} else {
		v.SnapVisit = wire.SnapVisit{Ino: r.Next, Task: wire.VisitClimb, UID: r.UID, GID: r.GID}
	}
	s.queue.Add(s.env.Now, v)
}

func visitsOf(task wire.SnapTask, inos []wire.Ino) []wire.SnapVisit {
	visits := make([]wire.SnapVisit, len(inos))
	for i, ino := range inos {
		visits[i] = wire.SnapVisit{Ino: ino, Task: task}
	}
	return visits
}
