package mds

import (
	"fmt"
	"path"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/usage"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Latency is how long requests took, by operation: from when the rank took one until its answer
// was made. Waits holds those that had to wait for something.
type Latency request.Latency

// SlowOp is a request that took longer than it may, and whom it waited for.
type SlowOp request.SlowOp

// FindSlow looks for requests that have waited for longer than limit (ns) and notes why, once
// each; then it hands over those that have ended since. The shell calls it now and then: what
// is fast pays nothing for it. Who stands in the queue of a file lock is not among them: an
// application keeps that, for as long as it likes (`capstan locks` and `why` show the wait).
func (r *Rank) FindSlow(now, limit int64) (list []SlowOp) {
	r.Clock(now)
	defer r.explain.Remember()()
	blockers := func(q *request.Request) string {
		var texts []string
		for _, on := range r.waitOf(q).On {
			texts = append(texts, on.Text)
		}
		return strings.Join(texts, "; ")
	}
	name := func(q *request.Request) string {
		ino := q.Ino.String()
		if dir, cached := r.Paths([]string{ino})[ino]; cached && !q.IsInternal() {
			return fmt.Sprintf("%s of %s", q.Verb(), path.Join(dir, usage.Text(q.Name)))
		}
		return q.String()
	}
	for _, op := range r.requests.FindSlow(limit, name, blockers) {
		list = append(list, SlowOp(op))
	}
	return list
}

// Latency shows the durations so far.
func (r *Rank) Latency() *Latency { return (*Latency)(&r.requests.Latency) }

// LockMoves counts lock transitions.
func (r *Rank) LockMoves() uint64 { return r.engine.Moves }

// Gauges are sizes of the present moment.
type Gauges struct {
	Inodes, Dentries, Caps, Leases, Parked, Asks, Ghosts int
	JournalBytes                                         uint64 // not yet trimmed
	Sessions                                             map[string]int

	Absent int    // evicted sessions whose clients may still reclaim
	Losses uint64 // that mounts have reported since the rank started

	Loans                                        int    // under which clients use read replicas of this rank
	ReplicaAnswers, ReplicaRefusals, Withdrawals uint64 // since the rank started

	Watches                        int
	WatchedChanges, WatchOverflows uint64 // since the rank started
	Audit                          auditlog.Status

	FilesMoving              int    // that may have objects in two pools
	FilesMoved, MovesGivenUp uint64 // since the rank started
}

// Gauges counts what the rank has in memory.
func (r *Rank) Gauges() Gauges {
	g := Gauges{Inodes: r.cache.Len(), Dentries: r.cache.NumDentries(), Ghosts: len(r.sessions.Fenced()), Sessions: map[string]int{}}
	for _, n := range sessions.StateNames {
		g.Sessions[n] = 0
	}
	for _, s := range r.sessions.All() {
		g.Caps += s.Caps.Len()
		g.Leases += s.Leases.Len()
		g.Parked += len(s.Parked)
		g.Sessions[s.State().String()]++
	}
	for range r.caps.Revokes.Pending {
		g.Asks++
	}
	g.Absent = r.sessions.Absences.Len()
	g.Losses = r.losses.Count()
	replicas := r.readReplicas.Counts()
	g.Loans = replicas.Loans
	g.ReplicaAnswers, g.ReplicaRefusals = replicas.Answered, replicas.Refused
	g.Withdrawals = replicas.Withdrawn
	watches := r.watches.Counts()
	g.Watches = watches.Subscriptions
	g.WatchedChanges, g.WatchOverflows = watches.Changes, watches.Overflows
	g.Audit = r.audit.Status()
	moves := r.mover.Counts()
	g.FilesMoving = moves.Moving
	g.FilesMoved = moves.Moved
	g.MovesGivenUp = moves.GivenUp
	g.JournalBytes = r.log.Size()
	return g
}

// OpName is the name of the operation that Latency.Ops[i] counts, "" for none.
func OpName(i int) string {
	if n := wire.Op(i).String(); i > 0 && n != "op?" {
		return n
	}
	return ""
}

// Counts are totals for `capstan status` and tests.
type Counts env.Counts

// Counts shows the totals.
func (r *Rank) Counts() Counts {
	c, sent := Counts(r.env.Counts), r.caps.Stats()
	c.Grants, c.Revokes, c.AskedAgain, c.Evictions = sent.Grants, sent.Revokes, sent.Repeats, r.sessions.Evictions()
	return c
}

// Memory is the account, for `capstan status` and tests.
type Memory struct {
	Budget   int64 `json:"budget_bytes"`
	Used     int64 `json:"used_bytes"`
	Inodes   int   `json:"inodes"`
	Dentries int   `json:"dentries"`
	Caps     int   `json:"caps"`
}

// Memory shows it.
func (r *Rank) Memory() Memory {
	return Memory{r.cache.Limit(), r.cache.Used(), r.cache.Len(), r.cache.NumDentries(), r.cache.NumCaps()}
}
