package snapadmin

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// nameLayout names a scheduled snapshot after the second in which its cut began.
const nameLayout = "scheduled-2006-01-02-15_04_05_UTC"

// scheduler orders the schedules by the Unix second at which they are next due.
type scheduler struct {
	due        agenda.Agenda[wire.Ino]
	dueAt      map[wire.Ino]int64 // other entries of due are outdated
	scheduleAt timer.Timer
	lastSecond int64                // of the wall clock
	failures   map[wire.Ino]Failure // of the schedules whose last attempt has failed
}

// Failure says why a schedule takes no snapshots.
type Failure struct {
	Since  wire.Time
	Reason string
}

// Failures returns them by directory. The caller must not change them.
func (m *Manager) Failures() map[wire.Ino]Failure { return m.failures }

func (m *Manager) noteFailure(root wire.Ino, reason string) {
	if m.failures == nil {
		m.failures = map[wire.Ino]Failure{}
	}
	if m.failures[root].Reason != reason {
		m.Env.Errorf("the scheduled snapshot of %v was not taken: %s", root, reason)
	}
	m.failures[root] = Failure{Since: cmp.Or(m.failures[root].Since, m.Env.Wall), Reason: reason}
}

// LastScheduled returns the newest snapshot that the schedule of a directory has taken, or nil.
func (m *Manager) LastScheduled(root wire.Ino) *wire.Snapshot {
	for _, row := range slices.Backward(m.Table.Rows(root)) {
		if row.State == wire.SnapLive && row.Nonce == 0 {
			return row
		}
	}
	return nil
}

// scheduledName avoids a name that the directory's owner has taken in advance.
func (m *Manager) scheduledName(root wire.Ino) string {
	name := time.Unix(m.Env.Wall.Sec, 0).UTC().Format(nameLayout)
	if old := m.Table.Named(root, name); old != nil && old.Nonce != 0 {
		return fmt.Sprintf("%s-%x", name, m.Env.NewID())
	}
	return name
}

func (m *Manager) plan(root wire.Ino, second int64) {
	if m.dueAt == nil {
		m.dueAt = map[wire.Ino]int64{}
	}
	if m.dueAt[root] != second {
		m.dueAt[root] = second
		m.due.Add(second, root)
	}
}

func (m *Manager) runSchedules() {
	now := m.Env.Wall
	if now.Sec < m.lastSecond-1 { // the clock was set back, so the plans may lie far ahead
		for _, root := range slices.Sorted(maps.Keys(m.dueAt)) {
			m.plan(root, now.Sec)
		}
	}
	m.lastSecond = now.Sec
	for turn := m.Env.Turn(); m.due.Next() <= now.Sec && turn.Next(); {
		if at, root := m.due.Take(); m.dueAt[root] == at {
			delete(m.dueAt, root)
			if s, exists := m.Table.Schedules[root]; exists && !s.Paused {
				m.takeScheduled(s)
			}
		}
	}
	if at := m.due.Next(); at != agenda.Never { // the wall clock may be set meanwhile
		if m.scheduleAt.Due(m.Env.Now) {
			m.Env.Timers.Stop(&m.scheduleAt)
		}
		m.Env.TickBy(&m.scheduleAt, m.Env.Now+min(at-now.Sec, 60)*1e9-int64(now.Nsec))
	}
}

// takeScheduled takes the snapshot of the present period, unless that exists.
func (m *Manager) takeScheduled(s wire.SnapSchedule) {
	every := int64(s.EverySeconds)
	period := m.Env.Wall.Sec / every * every
	ended := func(o cut.Outcome) {
		next := min(period, m.Env.Wall.Sec/every*every) + every // the clock may have been set back meanwhile
		switch {
		case m.Table.Schedules[s.Root] != s:
			return
		case o.Errno == errno.ESTALE && m.Table.Count(s.Root) == 0: // the directory was removed
			m.edits = append(m.edits, edit{schedule: wire.SnapSchedule{Root: s.Root}})
			delete(m.failures, s.Root)
		case o.Errno != errno.OK:
			m.noteFailure(s.Root, cmp.Or(o.Reason, "its name is taken"))
			if o.Errno == errno.EDQUOT && s.Expendable {
				m.shedForQuota(s.Root, o.Reason)
			}
			next = min(next, m.Env.Wall.Sec+300)
		default:
			delete(m.failures, s.Root)
		}
		for _, id := range expired(s, m.Table.Rows(s.Root)) {
			if !m.leases.closing(id) {
				m.delete(id, 0, nil)
			}
		}
		m.plan(s.Root, next)
	}
	if last := m.LastScheduled(s.Root); last != nil && last.Created.Sec/every*every == period {
		ended(cut.Outcome{})
		return
	}
	row := wire.Snapshot{Root: s.Root, Terms: storedTerms(s.Terms())}
	m.enqueue(&creation{rows: []wire.Snapshot{row}, since: m.Env.Now, done: ended})
}

// expired lists the scheduled snapshots among rows that no rule retains. Only a protected schedule
// deletes protected ones.
func expired(s wire.SnapSchedule, rows []*wire.Snapshot) (ids []wire.SnapID) {
	left := [...]uint16{s.Last, s.Hourly, s.Daily, s.Weekly, s.Monthly, s.Yearly}
	var later [len(left)]int64
	for _, row := range slices.Backward(rows) {
		exempt := row.Taker().Protected && (!s.Protected || !mayProtect(s.Terms(), row.Taker()))
		if row.State != wire.SnapLive || row.Nonce != 0 || exempt {
			continue
		}
		t, retained := time.Unix(row.Created.Sec, 0).UTC(), false
		year, week := t.ISOWeek()
		periods := [...]int64{int64(row.ID), t.Unix()/3600 + 1, t.Unix()/86400 + 1, int64(year*100 + week),
			int64(t.Year()*100 + int(t.Month())), int64(t.Year())}
		for i := range left {
			if left[i] > 0 && periods[i] != later[i] {
				left[i], retained = left[i]-1, true
			}
		}
		later = periods
		if !retained {
			ids = append(ids, row.ID)
		}
	}
	return ids
}
