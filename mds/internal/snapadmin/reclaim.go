package snapadmin

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// reclaimer takes deleted snapshots through these queues, of which each row is in one.
type reclaimer struct {
	deleted    agenda.Agenda[wire.SnapID] // until no client can trust them, and no clone holds them
	unreleased []wire.SnapID              // until no writer names them
	released   []wire.SnapID              // until their layers are gone; ascending, so that few are merged

	checking, trimming bool
	reclaimAt          timer.Timer

	deletedAt map[wire.Ino]wire.Time // of the last snapshot of up to wire.MaxSchedules roots
}

// entered follows a row's change of state.
func (m *Manager) entered(row *wire.Snapshot) {
	switch row.State {
	case wire.SnapDeleted:
		m.deleted.Add(m.Env.Now+m.GraceNs, row.ID)
	case wire.SnapTrimming:
		m.unreleased = append(m.unreleased, row.ID)
	case wire.SnapGone:
		m.accounts.forget(row.ID)
	}
}

func (m *Manager) noteDeletion(root wire.Ino) {
	if m.deletedAt == nil || len(m.deletedAt) == wire.MaxSchedules {
		m.deletedAt = map[wire.Ino]wire.Time{}
	}
	m.deletedAt[root] = m.Env.Wall
}

func (m *Manager) reclaim() {
	switch at := m.deleted.Next(); {
	case m.checking || at == agenda.Never:
	case at > m.Env.Now:
		m.Env.Timers.Set(&m.reclaimAt, at)
	default:
		_, id := m.deleted.Take()
		m.checking = true
		m.Holds.Held(id, func(held bool) {
			_, unconfirmed := m.Env.AwaitedOSD() // the newer metadata may have a clone that holds it
			if row := m.Table.Get(id); held || unconfirmed || row.State == wire.SnapTrimming {
				m.entered(row)
			} else {
				m.edits = append(m.edits, edit{id: id, state: wire.SnapTrimming})
			}
			m.checking = false
		})
	}
	if !m.trimming && len(m.released) > 0 {
		m.trim()
	}
}

// trim shares a sweep among all snapshots that wait for one, because a sweep asks every PG.
func (m *Manager) trim() {
	ids := slices.Clone(m.released[:min(len(m.released), wire.MaxSwept)])
	m.trimming, m.released = true, m.released[len(ids):]
	m.Sweeper.Trim(ids, func(unmerged map[wire.SnapID]bool, err error) {
		m.trimming = false
		if err != nil {
			m.Env.Errorf("free the space of %d deleted snapshots: %v; trying again later", len(ids), err)
		}
		for _, id := range ids {
			if err != nil || unmerged[id] {
				m.deleted.Add(m.Env.Now+m.GraceNs, id)
			} else {
				m.Holds.Remove(id, func() { m.removeRow(id) })
			}
		}
	})
}

func (m *Manager) removeRow(id wire.SnapID) {
	m.accounts.release(m.Table.Get(id), func(ok bool) {
		if ok {
			m.edits = append(m.edits, edit{id: id, state: wire.SnapGone})
		} else {
			m.deleted.Add(m.Env.Now+m.GraceNs, id)
		}
	})
}

func (m *Manager) release(next func()) {
	if len(m.unreleased) == 0 || !m.mayRetry() {
		next()
		return
	}
	n := len(m.unreleased)
	m.Leader.Release(func(ok bool) {
		if ok {
			m.released, m.unreleased = append(m.released, m.unreleased[:n]...), m.unreleased[n:]
			slices.Sort(m.released)
		} else {
			m.Env.Timers.Set(&m.retry, m.Env.Now+retryNs)
		}
		next()
	})
}
