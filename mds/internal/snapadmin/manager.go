// Package snapadmin runs the life of snapshots at rank 0: the requests of users (ops.go, list.go) and
// who may make them (policy.go), the queue of cuts (manager.go), schedules (schedule.go), quotas
// (account.go), and the removal of deleted and expendable snapshots (reclaim.go, shed.go).
package snapadmin

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/holds"
	"github.com/capstan-fs/capstan/mds/internal/request"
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
	// BeforeDeleting lets the audit record a client's deletion, and then calls next.
	BeforeDeleting func(q *request.Request, row *wire.Snapshot, next func())

	survey   *surveyor
	accounts *accountant
	leases   leases[wire.SnapID]
	times    dirTimes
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

// creation is a group of snapshots that differ only in their roots. Most have one.
type creation struct {
	rows          []wire.Snapshot
	since         int64
	tries, misses int
	reason        string // of the last failure
	done          func(cut.Outcome)
}

func (c *creation) byRoot() bool { return c.rows[0].Taker().IsRoot() }

// collides reports whether row has the root and name of one of its snapshots.
func (c *creation) collides(row wire.Snapshot) bool {
	return row.Name == c.rows[0].Name && slices.ContainsFunc(c.rows, func(own wire.Snapshot) bool { return own.Root == row.Root })
}

// Run starts what is due.
func (m *Manager) Run() {
	m.times.run(m.Env)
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
	for _, root := range m.Table.Scheduled(0) {
		m.plan(root, m.Env.Wall.Sec)
	}
	m.Refused("")
}

// enqueue queues a creation for a cut. Root's go first, and a user's after a look at the quotas.
func (m *Manager) enqueue(c *creation) {
	if c.byRoot() {
		m.creations = slices.Insert(m.creations, m.firstOfUsers(), c)
		return
	}
	if o, final := m.verdict(c, nil); final {
		c.done(o)
		return
	}
	m.admit(c, c.rows)
}

// admit looks at the quotas of one of the unchecked rows after the other.
func (m *Manager) admit(c *creation, unchecked []wire.Snapshot) {
	m.accounts.admit(&unchecked[0], func(f finding) {
		switch {
		case f.missed:
			c.done(cut.Outcome{Errno: errno.EBUSY, Reason: cmp.Or(m.Leader.Inactive(), "the quotas could not be read in time")})
		case f.Exceeded != "":
			c.done(cut.Outcome{Errno: errno.EDQUOT, Reason: f.Exceeded + " is exceeded"})
		case len(unchecked) > 1:
			m.admit(c, unchecked[1:])
		default:
			m.creations = append(m.creations, c)
		}
	})
}

func (m *Manager) firstOfUsers() int {
	i := slices.IndexFunc(m.creations, func(c *creation) bool { return !c.byRoot() })
	if i < 0 {
		return len(m.creations)
	}
	return i
}

// verdict returns the outcome of a creation that needs no further cut. batch precedes it in the next.
func (m *Manager) verdict(c *creation, batch []wire.Snapshot) (o cut.Outcome, final bool) {
	for _, row := range c.rows {
		if old := m.Table.Named(row.Root, row.Name); old != nil {
			o.Rows = append(o.Rows, *old)
		}
	}
	ofAnother := func(old wire.Snapshot) bool { return old.Nonce != c.rows[0].Nonce }
	switch {
	case len(o.Rows) == len(c.rows) && !slices.ContainsFunc(o.Rows, ofAnother): // the request was sent again
		return o, true
	case len(o.Rows) > 0:
		return cut.Outcome{Errno: errno.EEXIST}, true
	}
	for i := 0; i < len(c.rows) && o.Errno == errno.OK; i++ {
		o.Errno, o.Reason = m.refusal(&c.rows[i], append(slices.Clip(batch), c.rows[:i]...))
	}
	if o.Errno == errno.OK && c.reason != "" && m.Env.Now-c.since >= giveUpNs {
		o.Errno, o.Reason = errno.EBUSY, c.reason
	}
	return o, o.Errno != errno.OK
}

// nextCreations takes as many from the queue as fit one cut.
func (m *Manager) nextCreations() []*creation {
	n := 0
	for room := maxBatch; n < len(m.creations) && len(m.creations[n].rows) <= room; n++ {
		room -= len(m.creations[n].rows)
	}
	first := m.creations[:n]
	m.creations = m.creations[n:]
	return first
}

// takeSnapshots makes one cut for the first creations.
func (m *Manager) takeSnapshots(next func()) {
	if len(m.creations) == 0 || !m.mayRetry() {
		next()
		return
	}
	var batch []*creation
	var groups [][]wire.Snapshot
	var rows []wire.Snapshot
	obstacle, tries := m.Leader.Obstacle(), 0
	for _, c := range m.nextCreations() {
		c.reason = cmp.Or(obstacle, c.reason)
		if row := &c.rows[0]; row.Nonce == 0 {
			row.Name = m.scheduledName(row.Root)
		}
		if o, final := m.verdict(c, rows); final {
			c.done(o)
		} else if obstacle != "" || slices.ContainsFunc(rows, c.collides) {
			m.creations = append(m.creations, c)
		} else {
			batch, groups = append(batch, c), append(groups, c.rows)
			rows, tries = append(rows, c.rows...), max(tries, c.tries)
		}
	}
	if len(batch) == 0 {
		if len(m.creations) > 0 {
			m.Env.Timers.Set(&m.retry, m.Env.Now+retryNs)
		}
		next()
		return
	}
	m.Leader.Cut(groups, min(int64(budgetNs)<<min(tries, 8), maxBudgetNs), func(outcomes []cut.Outcome) {
		for i, o := range outcomes {
			m.ended(batch[i], o)
		}
		next()
	})
}

func (m *Manager) ended(c *creation, o cut.Outcome) {
	for i := range o.Rows {
		m.entered(&o.Rows[i])
	}
	if o.Errno == errno.ESTALE {
		c.misses++
	}
	if o.Errno != errno.OK {
		m.Env.Warnf("snapshot %q of %v, attempt %d: %s", c.rows[0].Name, c.rows[0].Root, c.tries+1, o.Reason)
	}
	if o.Errno != errno.EAGAIN && (o.Errno != errno.ESTALE || c.misses == maxMisses) {
		c.done(o)
		return
	}
	m.Env.Timers.Set(&m.retry, m.Env.Now+int64(retryNs)<<min(c.tries, 4)) // the writers get time between freezes
	c.tries, c.reason = c.tries+1, o.Reason
	if c.byRoot() {
		m.enqueue(c)
	} else {
		m.creations = append(m.creations, c)
	}
}
