package snaptable

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/wire"
)

// Holder is the user, or the key with a path, whose share a snapshot or a schedule takes. The zero
// value is root.
type Holder struct {
	UID uint32
	Key string
}

// HolderOf returns the one of some terms. A key's host may claim any user, so the key counts.
func HolderOf(t wire.SnapTerms) Holder {
	if t.Key != "" {
		return Holder{Key: t.Key}
	}
	return Holder{UID: t.UID}
}

// tally counts and indexes the table, so that no request has to.
type tally struct {
	states    [wire.SnapGone + 1]int
	rows      map[Holder]int
	schedules map[Holder]ordered[wire.Ino]
	scheduled ordered[wire.Ino]
	ofMirrors ordered[wire.SnapID]
	names     map[string]int // of live snapshots
}

// ordered is a set in ascending order.
type ordered[K cmp.Ordered] []K

// with adds a key if n is positive, and else removes it.
func (o ordered[K]) with(key K, n int) ordered[K] {
	switch i, found := slices.BinarySearch(o, key); {
	case n > 0 && !found:
		return slices.Insert(o, i, key)
	case n > 0 || !found:
		return o
	case len(o) == 1:
		return nil
	case i == 0: // as for each schedule of a user while the table is read
		return o[1:]
	default:
		return slices.Delete(o, i, i+1)
	}
}

func (o ordered[K]) after(key K) []K {
	i, found := slices.BinarySearch(o, key)
	if found {
		i++
	}
	return o[i:]
}

func add[K comparable](counts *map[K]int, key K, n int) {
	if *counts == nil {
		*counts = map[K]int{}
	}
	(*counts)[key] += n
	if (*counts)[key] == 0 {
		delete(*counts, key)
	}
}

func (t *tally) addRow(row *wire.Snapshot, n int) {
	t.states[min(row.State, wire.SnapGone)] += n
	add(&t.rows, HolderOf(row.Taker()), n)
	if row.State == wire.SnapLive {
		add(&t.names, row.Name, n)
		if row.Taker().UID == 0 && (mirrorname.Parse(row.Name).Kind != "" || mirrorname.Promotes(row.Name)) {
			t.ofMirrors = t.ofMirrors.with(row.ID, n)
		}
	}
}

func (t *tally) setHolder(s wire.SnapSchedule, n int) {
	if t.schedules == nil {
		t.schedules = map[Holder]ordered[wire.Ino]{}
	}
	holder := HolderOf(s.Terms())
	t.schedules[holder] = t.schedules[holder].with(s.Root, n)
	if len(t.schedules[holder]) == 0 {
		delete(t.schedules, holder)
	}
}

// OfMirrors lists the live snapshots that root's mirrors and restores have taken, oldest first.
func (t *Table) OfMirrors() (rows []*wire.Snapshot) {
	for _, id := range t.tally.ofMirrors {
		rows = append(rows, t.Get(id))
	}
	return rows
}

// Scheduled lists the directories after one that have a schedule, in order. The caller must neither
// change nor keep the list.
func (t *Table) Scheduled(after wire.Ino) []wire.Ino { return t.tally.scheduled.after(after) }

// ScheduledBy is Scheduled for one holder.
func (t *Table) ScheduledBy(h Holder, after wire.Ino) []wire.Ino {
	return t.tally.schedules[h].after(after)
}

// InState counts the rows in one.
func (t *Table) InState(s wire.SnapState) int { return t.tally.states[s] }

// RowsOf counts those of a holder, including deleted ones.
func (t *Table) RowsOf(h Holder) int { return t.tally.rows[h] }

// SchedulesOf counts its schedules.
func (t *Table) SchedulesOf(h Holder) int { return len(t.tally.schedules[h]) }

// HasName reports whether any directory has a live snapshot of that name.
func (t *Table) HasName(name string) bool { return t.tally.names[name] > 0 }
