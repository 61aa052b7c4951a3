// Package membership decides which changes of a PG's acting set the primary proposes. It drops
// silent replicas, names learners where CRUSH wants replicas, and adds those that have caught up.
package membership

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/env"
	"github.com/capstan-fs/capstan/osd/internal/pglog"
	"github.com/capstan-fs/capstan/wire"
)

// Log is the primary's log.
type Log interface {
	Last() wire.Version
	Entries() []*pglog.Entry
}

// Leases are those that the primary holds and has lent.
type Leases interface {
	Until(q *acting.Peer) int64
	CoverPending() bool
}

// Manager proposes changes for one PG.
type Manager struct {
	// A seeded bug replaces these.
	mayAdd func() bool // only a primary that has waited its lease out adds anybody (R7)
	add    func(*acting.Peer)

	env      *env.Env
	set      *acting.Set
	log      Log
	leases   Leases
	progress Progress
	up       []wire.OSDID
}

// New returns the manager of a PG.
func New(e *env.Env, set *acting.Set, log Log, leases Leases, progress Progress) *Manager {
	m := &Manager{env: e, set: set, log: log, leases: leases, progress: progress}
	m.mayAdd = func() bool { return set.Active }
	m.add = m.makePending
	return m
}

// SetUp records where the newest map wants the replicas.
func (m *Manager) SetUp(up []wire.OSDID) { m.up = up }

// Up is what SetUp has recorded.
func (m *Manager) Up() []wire.OSDID { return m.up }

// DropIfSilent proposes to drop a peer that has owed an acknowledgement for repl_grace (§4.6). A
// learner delays no write, so it stays until the log that is kept for it becomes too long.
func (m *Manager) DropIfSilent(q *acting.Peer) {
	e, s := m.env, m.set
	if e.Now-q.ProgressAt <= e.GraceNs || m.busy(q, q.ProgressAt) || s.SinceProposal() <= acting.ProposalGapNs {
		return
	}
	switch {
	case !q.Learner:
		s.ProposeDropSilent(q, "osd.%d has not acknowledged %v", q.ID, m.log.Last())
	case q == s.Pending:
		s.ProposeDrop(q, "osd.%d, about to be added, has not acknowledged %v", q.ID, m.log.Last())
	case len(m.log.Entries()) > 32*e.LogKeep:
		s.ProposeDrop(q, "osd.%d, being filled, has not acknowledged %v", q.ID, q.Acked)
	}
}

// DropUnleased proposes to drop a peer that grants no lease while an operation has waited since
// the given time.
func (m *Manager) DropUnleased(since int64) {
	e, s := m.env, m.set
	for _, q := range s.Peers {
		switch {
		case !s.Counts(q) || m.leases.Until(q)+e.GraceNs >= e.Now || e.Now-since <= e.GraceNs:
		case m.busy(q, since), s.SinceProposal() <= acting.ProposalGapNs:
		case q.Learner:
			s.ProposeDrop(q, "osd.%d, about to be added, grants no lease", q.ID)
		default:
			s.ProposeDropSilent(q, "osd.%d grants no lease", q.ID)
		}
	}
}

// Converge proposes the next step towards the up set.
func (m *Manager) Converge() {
	s := m.set
	if !m.mayAdd() || s.SinceProposal() < acting.ProposalGapNs {
		return
	}
	if s.Pending != nil {
		m.ProposePending()
		return
	}
	if learners := m.wantedLearners(); !slices.Equal(learners, s.Learners) {
		ids := make([]wire.OSDID, len(learners))
		for i, l := range learners {
			ids[i] = l.ID
		}
		s.Propose(s.InSync, learners, "learners are now %v", ids)
		return
	}
	m.dropSurplus()
}

func (m *Manager) wantedLearners() []clustermap.Member {
	osds := m.env.Map.OSDs
	learners := slices.DeleteFunc(slices.Clone(m.set.Learners), func(l clustermap.Member) bool {
		d, ok := osds[l.ID]
		return !ok || !d.Up || d.UUID != l.UUID || !slices.Contains(m.up, l.ID)
	})
	for _, id := range m.up {
		l := clustermap.Member{ID: id, UUID: osds[id].UUID}
		if osds[id].Up && !slices.Contains(learners, l) && !acting.Contains(m.set.InSync, id) {
			learners = append(learners, l)
		}
	}
	return learners
}

// dropSurplus lets members leave once the whole up set is in sync.
func (m *Manager) dropSurplus() {
	s, pool := m.set, m.set.Pool()
	if len(m.up) < pool.Size || len(m.up) < pool.MinSize || len(s.InSync) <= len(m.up) ||
		slices.ContainsFunc(m.up, func(id wire.OSDID) bool { return !acting.Contains(s.InSync, id) }) {
		return
	}
	keep := slices.DeleteFunc(slices.Clone(s.InSync), func(x clustermap.Member) bool {
		return !slices.Contains(m.up, x.ID) && x.ID != m.env.ID
	})
	if len(keep) < len(s.InSync) {
		s.Propose(keep, s.Learners, "surplus after a placement change")
	}
}

// ConsiderAdding proposes a learner that has caught up (R9). From then on the primary needs its
// acknowledgements and leases, because it cannot know when the monitors agree.
func (m *Manager) ConsiderAdding(q *acting.Peer) {
	s := m.set
	if !q.Learner || !q.Copied || q.Acked != m.log.Last() || s.Pending != nil || !m.mayAdd() {
		return
	}
	m.add(q)
}

func (m *Manager) makePending(q *acting.Peer) {
	m.set.Pending, m.set.PendingAt, q.ProgressAt = q, m.env.Now, m.env.Now
	m.ProposePending()
}

// ProposePending proposes the pending learner, once it would wait for all read leases.
func (m *Manager) ProposePending() {
	if m.leases.CoverPending() {
		m.set.ProposeAdd(m.set.Pending)
	}
}
