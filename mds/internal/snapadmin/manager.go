// Package snapadmin runs the life of snapshots at rank 0: the requests of users (ops.go, list.go) and
// who may make them (policy.go), the queue of cuts (manager.go), schedules (schedule.go), quotas
// (account.go), and the removal of deleted and expendable snapshots (reclaim.go, shed.go).
package snapadmin

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/agenda"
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
	// Report adds an event to the cluster's log.
	Report   func(text string)
	RootOnly bool // may take snapshots

	survey   *surveyor
	accounts *accountant
	leases   leases
	shedder  shedder

	started, busy bool
	edits         []edit      // at most one for each parked request and row
	creations     []*creation // likewise, and for each schedule
	retry         timer.Timer
	unallowed     []func(refusal string)
	usages        int
	unmeasured    []func()            // at most one for each parked request
	deletions     agenda.Agenda[edit] // until their leases have ended
	deletionAt    timer.Timer
	scheduler
	reclaimer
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
	m.reclaim()
	m.shed()
	m.accounts.noteGrown(m.Leader.Own.Cover.TakeGrown())
	m.accounts.run()
	m.queueDeletions()
	if !m.busy && (len(m.edits) > 0 || m.survey.due() || len(m.creations)+len(m.unreleased) > 0 && m.mayRetry()) {
		m.busy = true
		m.inTurn(m.commitEdits, m.survey.run, m.takeSnapshots, m.release)
	}
}

// inTurn runs the users of the Leader one after the other.
func (m *Manager) inTurn(steps ...func(next func())) {
	if len(steps) == 0 {
		m.busy = false
		m.survey.due() // sets its timer
		return
	}
	steps[0](func() { m.inTurn(steps[1:]...) })
}

// QuotasChanged has the snapshots of users measured that a new quota covers.
func (m *Manager) QuotasChanged() { m.accounts.allStale = true }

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
	if !m.Table.Empty() {
		m.leases.inherited = m.Env.Now + leaseNs(wire.MaxSnapLeaseMs)
	}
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

// enqueue queues a creation for a cut. Root's go first, and a user's after a look at the quotas.
func (m *Manager) enqueue(c *creation) {
	if c.row.Taker().IsRoot() {
		m.creations = slices.Insert(m.creations, m.firstOfUsers(), c)
		return
	}
	if o, final := m.verdict(c, nil); final {
		c.done(o)
		return
	}
	m.accounts.admit(&c.row, func(f finding) {
		switch {
		case f.missed:
			c.done(cut.Outcome{Errno: errno.EBUSY, Reason: cmp.Or(m.Leader.Inactive(), "the quotas could not be read in time")})
		case f.Exceeded != "":
			c.done(cut.Outcome{Errno: errno.EDQUOT, Reason: f.Exceeded + " is exceeded"})
		default:
			m.creations = append(m.creations, c)
		}
	})
}

func (m *Manager) firstOfUsers() int {
	i := slices.IndexFunc(m.creations, func(c *creation) bool { return !c.row.Taker().IsRoot() })
	if i < 0 {
		return len(m.creations)
	}
	return i
}

// verdict returns the outcome of a creation that needs no further cut. batch precedes it in the next.
func (m *Manager) verdict(c *creation, batch []wire.Snapshot) (o cut.Outcome, final bool) {
	switch old := m.Table.Named(c.row.Root, c.row.Name); {
	case old != nil && old.Nonce == c.row.Nonce: // the request was sent again
		return cut.Outcome{Row: *old}, true
	case old != nil:
		return cut.Outcome{Errno: errno.EEXIST}, true
	}
	o.Errno, o.Reason = m.refusal(&c.row, batch)
	if o.Errno == errno.OK && c.reason != "" && m.Env.Now-c.since >= giveUpNs {
		o.Errno, o.Reason = errno.EBUSY, c.reason
	}
	return o, o.Errno != errno.OK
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
			c.row.Name = m.scheduledName(c.row.Root)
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
	m.entered(&o.Row)
	if o.Errno == errno.ESTALE {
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
	c.tries, c.reason = c.tries+1, o.Reason
	if c.row.Taker().IsRoot() {
		m.enqueue(c)
	} else {
		m.creations = append(m.creations, c)
	}
}
