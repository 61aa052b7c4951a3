package snapadmin

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/wire"
)

// maxClones is how many clones of a snapshot the table names.
const maxClones = 8

// edit changes one field of a snapshot, or without an id a schedule.
type edit struct {
	id       wire.SnapID
	state    wire.SnapState
	terms    *wire.SnapTerms
	clone    wire.Ino
	schedule wire.SnapSchedule
	done     func() // may be nil
}

// storedTerms returns the form of terms in a row.
func storedTerms(t wire.SnapTerms) *wire.SnapTerms {
	if t == (wire.SnapTerms{}) {
		return nil
	}
	return &t
}

// delete hides a live snapshot once no client trusts its name. session is 0 if rank 0 has decided.
func (m *Manager) delete(id wire.SnapID, session uint64, done func()) {
	m.deletions.Add(m.leases.close(id, session), edit{id: id, state: wire.SnapDeleted, done: done})
	m.Env.StepSoon()
}

func (m *Manager) queueDeletions() {
	for m.deletions.Next() <= m.Env.Now {
		_, e := m.deletions.Take()
		m.edits = append(m.edits, e)
	}
	if at := m.deletions.Next(); at != agenda.Never {
		m.Env.Timers.Set(&m.deletionAt, at)
	}
}

func (m *Manager) commitEdits(next func()) {
	batch := m.edits[:min(len(m.edits), maxBatch)]
	m.edits = m.edits[len(batch):]
	if len(batch) == 0 {
		next()
		return
	}
	var c snaptable.Change
	var entered []wire.SnapID
	for _, e := range batch {
		switch row := m.Table.Get(e.id); {
		case e.id == 0:
			c.Schedules = slices.DeleteFunc(c.Schedules, func(s wire.SnapSchedule) bool { return s.Root == e.schedule.Root })
			c.Schedules = append(c.Schedules, e.schedule)
		case row == nil:
		case e.clone != 0:
			m.addClone(&c, e)
		case e.terms != nil:
			changedRow(&c, row).Terms = storedTerms(*e.terms)
		case row.State < e.state && !slices.Contains(entered, e.id):
			changedRow(&c, row).State = e.state
			entered = append(entered, e.id)
			if row.State == wire.SnapLive {
				m.noteDeletion(row.Root)
			}
		}
	}
	m.Leader.Commit(c, func() {
		for i := range c.Rows {
			if slices.Contains(entered, c.Rows[i].ID) {
				m.entered(&c.Rows[i])
			}
		}
		for _, e := range batch {
			if e.state != 0 {
				m.leases.forget(e.id)
			}
			if e.done != nil {
				e.done()
			}
		}
		next()
	})
}

// changedRow returns the copy of a row in c.
func changedRow(c *snaptable.Change, row *wire.Snapshot) *wire.Snapshot {
	i := slices.IndexFunc(c.Rows, func(s wire.Snapshot) bool { return s.ID == row.ID })
	if i < 0 {
		i, c.Rows = len(c.Rows), append(c.Rows, *row)
	}
	return &c.Rows[i]
}

func (m *Manager) addClone(c *snaptable.Change, e edit) {
	i := slices.IndexFunc(c.Clones, func(clones snaptable.Clones) bool { return clones.Of == e.id })
	if i < 0 {
		i, c.Clones = len(c.Clones), append(c.Clones, snaptable.Clones{Of: e.id, Dirs: m.Table.Clones[e.id]})
	}
	if dirs := c.Clones[i].Dirs; !slices.Contains(dirs, e.clone) {
		c.Clones[i].Dirs = append(slices.Clone(dirs[max(0, len(dirs)+1-maxClones):]), e.clone)
	}
}
