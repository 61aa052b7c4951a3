// Package snapadmin runs the life of snapshots at rank 0: the requests of users (ops.go), the queue of
// cuts (manager.go), schedules (schedule.go), and the removal of deleted ones (reclaim.go).
package snapadmin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/holds"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/snaptrim"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	maxBatch = 256 // snapshots in one cut, or rows in one change
	// A cut that exceeds its budget is tried again with twice as much, up to maxBudgetNs.
	budgetNs, maxBudgetNs = 1e9, 4e9
	giveUpNs              = 60e9
	retryNs               = 200e6
	maxMisses             = 3 // a root that is migrating may be missed
)

// Manager owns the Leader.
type Manager struct {
	Env     *env.Env
	Table   *snaptable.Table
	Leader  *cut.Leader
	Sweeper *snaptrim.Sweeper
	Holds   *holds.Holds
	// Allow asks the monitors to allow snapshots.
	Allow func()
	// GraceNs is how long a deleted snapshot stays readable. Clients trust one for half of that.
	GraceNs int64

	started, busy bool
	edits         []edit      // at most one for each parked request and row
	creations     []*creation // likewise, and for each schedule
	retry         timer.Timer
	unallowed     []func(refusal string)
	usages        int
	scheduler
	reclaimer
}

// edit changes the state of a snapshot, or else a schedule.
type edit struct {
	id       wire.SnapID
	state    wire.SnapState
	schedule wire.SnapSchedule
	done     func() // may be nil
}

type creation struct {
	row           wire.Snapshot
	since         int64
	tries, misses int
	reason        string // of the last failure
	done          func(cut.Outcome)
}

// Run starts what is due.
func (m *Manager) Run() {
	if !m.allowed() {
		if len(m.unallowed) > 0 && m.mayRetry() {
			m.Allow()
			m.Env.Timers.Set(&m.retry, m.Env.Now+retryNs)
		}
		return
	}
	if !m.started {
		m.start()
	}
	m.Sweeper.Run()
	m.runSchedules()
	if m.reclaim(); !m.busy && (len(m.edits) > 0 || len(m.creations)+len(m.unreleased) > 0 && m.mayRetry()) {
		m.busy = true
		m.commitEdits(func() { m.takeSnapshots(func() { m.release(func() { m.busy = false }) }) })
	}
}

func (m *Manager) allowed() bool  { return m.Env.FSMap != nil && m.Env.FSMap.Snapshots }
func (m *Manager) mayRetry() bool { return m.retry.At() <= m.Env.Now }

// Refused fails the requests that wait for the monitors.
func (m *Manager) Refused(reason string) {
	list := m.unallowed
	m.unallowed = nil
	for _, done := range list {
		done(reason)
	}
}

// start continues what an earlier holder of the rank has left.
func (m *Manager) start() {
	m.started = true
	m.Env.Timers.Stop(&m.retry)
	for _, row := range m.Table.Rows(0) {
		if row.State == wire.SnapPending {
			m.edits = append(m.edits, edit{id: row.ID, state: wire.SnapDeleted})
		}
		m.entered(row)
	}
	for _, root := range slices.Sorted(maps.Keys(m.Table.Schedules)) {
		m.plan(root, m.Env.Wall.Sec)
	}
	m.Refused("")
}

func (m *Manager) commitEdits(next func()) {
	batch := m.edits[:min(len(m.edits), maxBatch)]
	if m.edits = m.edits[len(batch):]; len(batch) == 0 {
		next()
		return
	}
	var c snaptable.Change
	for _, e := range batch {
		if e.id == 0 {
			c.Schedules = slices.DeleteFunc(c.Schedules, func(s wire.SnapSchedule) bool { return s.Root == e.schedule.Root })
			c.Schedules = append(c.Schedules, e.schedule)
		} else if row := m.Table.Get(e.id); row != nil && row.State < e.state && !slices.ContainsFunc(c.Rows, func(s wire.Snapshot) bool { return s.ID == e.id }) {
			c.Rows = append(c.Rows, *row)
			c.Rows[len(c.Rows)-1].State = e.state
		}
	}
	m.Leader.Commit(c, func() {
		for i := range c.Rows {
			m.entered(&c.Rows[i])
		}
		for _, e := range batch {
			if e.done != nil {
				e.done()
			}
		}
		next()
	})
}

// verdict returns the outcome of a creation that needs no further cut. batch precedes it in the next.
func (m *Manager) verdict(c *creation, batch []wire.Snapshot) (o cut.Outcome, final bool) {
	siblings := 0
	for _, row := range batch {
		if row.Root == c.row.Root {
			siblings++
		}
	}
	switch old := m.Table.Named(c.row.Root, c.row.Name); {
	case old != nil && old.Nonce == c.row.Nonce: // the request was sent again
		o.Row = *old
	case old != nil:
		o.Errno = errno.EEXIST
	case m.Table.Count(c.row.Root)+siblings >= wire.MaxSnapshots:
		o.Errno, o.Reason = errno.EMLINK, fmt.Sprintf("a directory may have %d snapshots", wire.MaxSnapshots)
	case len(m.Table.Rows(0))+len(batch) >= wire.MaxAllSnapshots:
		o.Errno, o.Reason = errno.EMLINK, fmt.Sprintf("a cluster may have %d snapshots", wire.MaxAllSnapshots)
	case m.Leader.Own.Log.Full():
		o.Errno, o.Reason = errno.ENOSPC, "the OSDs are full"
	case c.reason != "" && m.Env.Now-c.since >= giveUpNs:
		o.Errno, o.Reason = errno.EBUSY, c.reason
	default:
		return o, false
	}
	return o, true
}

// takeSnapshots makes one cut for the first creations.
func (m *Manager) takeSnapshots(next func()) {
	if len(m.creations) == 0 || !m.mayRetry() {
		next()
		return
	}
	var batch []*creation
	var rows []wire.Snapshot
	inactive, tries, first := m.Leader.Inactive(), 0, m.creations[:min(len(m.creations), maxBatch)]
	m.creations = m.creations[len(first):]
	for _, c := range first {
		c.reason = cmp.Or(inactive, c.reason)
		if c.row.Nonce == 0 {
			c.row.Name = m.scheduledName()
		}
		sameName := func(row wire.Snapshot) bool { return row.Root == c.row.Root && row.Name == c.row.Name }
		if o, final := m.verdict(c, rows); final {
			c.done(o)
		} else if inactive != "" || slices.ContainsFunc(rows, sameName) {
			m.creations = append(m.creations, c)
		} else {
			batch, rows, tries = append(batch, c), append(rows, c.row), max(tries, c.tries)
		}
	}
	if len(batch) == 0 {
		if len(m.creations) > 0 {
			m.Env.Timers.Set(&m.retry, m.Env.Now+retryNs)
		}
		next()
		return
	}
	m.Leader.Cut(rows, min(int64(budgetNs)<<min(tries, 8), maxBudgetNs), func(outcomes []cut.Outcome) {
		for i, o := range outcomes {
			m.ended(batch[i], o)
		}
		next()
	})
}

func (m *Manager) ended(c *creation, o cut.Outcome) {
	if m.entered(&o.Row); o.Errno == errno.ESTALE {
		c.misses++
	}
	if o.Errno != errno.OK {
		m.Env.Warnf("snapshot %q of %v, attempt %d: %s", c.row.Name, c.row.Root, c.tries+1, o.Reason)
	}
	if o.Errno != errno.EAGAIN && (o.Errno != errno.ESTALE || c.misses == maxMisses) {
		c.done(o)
		return
	}
	m.Env.Timers.Set(&m.retry, m.Env.Now+int64(retryNs)<<min(c.tries, 4)) // the writers get time between freezes
	c.tries, c.reason, m.creations = c.tries+1, o.Reason, append(m.creations, c)
}
