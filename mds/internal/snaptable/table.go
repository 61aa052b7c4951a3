// Package snaptable is the table of snapshots and schedules. Rank 0 writes it to one object, and every
// rank has a copy.
package snaptable

import (
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/wire"
)

// Table is one version of it. The zero value is empty.
type Table struct {
	Header
	Schedules map[wire.Ino]wire.SnapSchedule // current only at rank 0
	// Withheld is the first id of the cut in progress, or 0. Nothing is kept for a snapshot before its
	// instant.
	Withheld wire.SnapID
	Changed  func() // may be nil
	// LostUpTo says that a repair has rebuilt the table, and that rows up to this id may be missing.
	LostUpTo wire.SnapID

	// TermsFrom is the first id whose taker was recorded, or 0. Like Clones, it is current only at rank 0.
	TermsFrom wire.SnapID
	Clones    map[wire.SnapID][]wire.Ino // the directories that were last cloned from each snapshot

	rows  map[wire.Ino][]*wire.Snapshot // by root, and all of them under 0; ascending
	tally tally
}

// Header numbers the table's changes and its snapshots.
type Header struct {
	Version uint64
	Last    wire.SnapID
}

// Rows lists the snapshots of a root, or with 0 those of all. The caller must not change them.
func (t *Table) Rows(root wire.Ino) []*wire.Snapshot { return t.rows[root] }

// After lists those that are later than id.
func (t *Table) After(root wire.Ino, id wire.SnapID) []*wire.Snapshot {
	rows := t.rows[root]
	if len(rows) > 0 && rows[len(rows)-1].ID <= id { // as for every row that is read or added
		return nil
	}
	return rows[sort.Search(len(rows), func(i int) bool { return rows[i].ID > id }):]
}

// Empty reports whether there is no row.
func (t *Table) Empty() bool { return len(t.rows) == 0 }

// Get returns a row, or nil.
func (t *Table) Get(id wire.SnapID) *wire.Snapshot {
	if rows := t.After(0, id-1); len(rows) > 0 && rows[0].ID == id {
		return rows[0]
	}
	return nil
}

// Named returns a live snapshot, or nil.
func (t *Table) Named(root wire.Ino, name string) *wire.Snapshot {
	for _, row := range t.rows[root] {
		if row.Name == name && row.State == wire.SnapLive {
			return row
		}
	}
	return nil
}

// Count returns how many snapshots of a root are pending or live.
func (t *Table) Count(root wire.Ino) (n int) {
	for _, row := range t.rows[root] {
		if row.State <= wire.SnapLive {
			n++
		}
	}
	return n
}

// Newest returns the latest snapshot of a root, up to an id, whose contents are kept; or 0.
func (t *Table) Newest(root wire.Ino, upTo wire.SnapID) wire.SnapID {
	if t.Withheld != 0 {
		upTo = min(upTo, t.Withheld-1)
	}
	rows := t.rows[root]
	for _, row := range slices.Backward(rows[:len(rows)-len(t.After(root, upTo))]) {
		if row.State <= wire.SnapDeleted {
			return row.ID
		}
	}
	return 0
}

// NewestOf is Newest for the roots of a wire.Keep.
func (t *Table) NewestOf(roots []wire.Ino, upTo wire.SnapID) (id wire.SnapID) {
	if len(roots) == 0 {
		return t.Newest(0, upTo)
	}
	for _, root := range roots {
		id = max(id, t.Newest(root, upTo))
	}
	return id
}

// Apply makes the next version.
func (t *Table) Apply(rows []wire.Snapshot) {
	t.Version++
	for _, row := range rows {
		t.put(row)
	}
	t.changed()
}

// Adopt takes the contents of a table that was read, unless that is older.
func (t *Table) Adopt(read *Table) {
	if read.Version >= t.Version {
		t.Header, t.rows, t.tally = read.Header, read.rows, read.tally
		t.Schedules, t.TermsFrom, t.Clones = read.Schedules, read.TermsFrom, read.Clones
		t.changed()
	}
}

func (t *Table) changed() {
	if t.Changed != nil {
		t.Changed()
	}
}

func (t *Table) put(row wire.Snapshot) {
	t.Last = max(t.Last, row.ID)
	if t.rows == nil {
		t.rows = map[wire.Ino][]*wire.Snapshot{}
	}
	if old := t.Get(row.ID); old != nil {
		t.tally.addRow(old, -1)
	}
	if row.State == wire.SnapGone {
		delete(t.Clones, row.ID)
	} else {
		t.tally.addRow(&row, +1)
	}
	for _, root := range [...]wire.Ino{0, row.Root} {
		rows := t.rows[root]
		from, to := len(rows)-len(t.After(root, row.ID-1)), len(rows)-len(t.After(root, row.ID))
		if row.State != wire.SnapGone {
			t.rows[root] = slices.Replace(rows, from, to, &row)
		} else if t.rows[root] = slices.Delete(rows, from, to); len(t.rows[root]) == 0 {
			delete(t.rows, root)
		}
	}
}

// SetSchedule adds, replaces or removes one.
func (t *Table) SetSchedule(s wire.SnapSchedule) {
	if t.Schedules == nil {
		t.Schedules = map[wire.Ino]wire.SnapSchedule{}
	}
	if old, exists := t.Schedules[s.Root]; exists {
		t.tally.setHolder(old, -1)
		delete(t.Schedules, s.Root)
	}
	if s.EverySeconds == 0 {
		t.tally.scheduled = t.tally.scheduled.with(s.Root, -1)
		return
	}
	t.tally.scheduled = t.tally.scheduled.with(s.Root, +1)
	t.tally.setHolder(s, +1)
	t.Schedules[s.Root] = s
}

// SetClones replaces those of a snapshot, if it exists.
func (t *Table) SetClones(c Clones) {
	if t.Clones == nil {
		t.Clones = map[wire.SnapID][]wire.Ino{}
	}
	if t.Get(c.Of) != nil {
		t.Clones[c.Of] = c.Dirs
	}
}
