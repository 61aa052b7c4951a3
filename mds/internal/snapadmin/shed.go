package snapadmin

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

const (
	shedPauseNs    = 5e9   // lets the monitors see the space that a batch has freed
	shedPatienceNs = 120e9 // a clone may hold a snapshot for ever
)

// shedder deletes expendable snapshots while space is short, oldest first. It waits for the space of
// each batch, and then takes twice as many.
type shedder struct {
	batch   []wire.SnapID
	batchAt int64
	size    int
	timer   timer.Timer
	total   uint64
}

func (m *Manager) spaceIsShort() bool {
	return m.Env.OSDMap != nil && m.Env.OSDMap.NearFull || m.Leader.Own.Log.Full()
}

// Shed counts the snapshots that were deleted for lack of space since the rank started.
func (m *Manager) Shed() uint64 { return m.shedder.total }

func (m *Manager) shed() {
	s, now := &m.shedder, m.Env.Now
	if !m.spaceIsShort() || m.Table.Empty() {
		s.size = 0
		return
	}
	if s.timer.At() > now {
		return
	}
	m.Env.Timers.Set(&s.timer, now+shedPauseNs)
	if len(s.batch) > 0 {
		stored := slices.ContainsFunc(s.batch, func(id wire.SnapID) bool { return m.Table.Get(id) != nil })
		if !stored || now-s.batchAt >= shedPatienceNs {
			s.batch = nil
		}
		return
	}
	size := min(max(2*s.size, 1), maxBatch)
	for _, row := range m.Table.Rows(0) {
		if len(s.batch) < size && isExpendable(row) {
			s.batch, s.batchAt, s.size = append(s.batch, row.ID), now, size
			m.expend(row, "space is short")
		}
	}
}

func isExpendable(row *wire.Snapshot) bool {
	return row.State == wire.SnapLive && row.Taker().Expendable
}

// shedForQuota deletes the oldest expendable snapshot of a root, unless space is about to return anyway.
func (m *Manager) shedForQuota(root wire.Ino, reason string) {
	rows := m.Table.Rows(root)
	if slices.ContainsFunc(rows, func(row *wire.Snapshot) bool { return row.State > wire.SnapLive || m.leases.closing(row.ID) }) {
		return
	}
	if i := slices.IndexFunc(rows, isExpendable); i >= 0 {
		m.expend(rows[i], reason)
	}
}

func (m *Manager) expend(row *wire.Snapshot, reason string) {
	text := fmt.Sprintf("deleted the expendable snapshot %s of %s, because %s", row.Name, row.Path, reason)
	m.delete(row.ID, 0, func() {
		m.shedder.total++
		m.Env.Warnf("%q", text)
		m.Report(text)
	})
}
