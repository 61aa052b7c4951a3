package snaptable

import "github.com/capstan-fs/capstan/wire"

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

// tally counts the table, so that no request has to.
type tally struct {
	states    [wire.SnapGone + 1]int
	rows      map[Holder]int
	schedules map[Holder]int
	names     map[string]int // of live snapshots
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
	}
}

// InState counts the rows in one.
func (t *Table) InState(s wire.SnapState) int { return t.tally.states[s] }

// RowsOf counts those of a holder, including deleted ones.
func (t *Table) RowsOf(h Holder) int { return t.tally.rows[h] }

// SchedulesOf counts its schedules.
func (t *Table) SchedulesOf(h Holder) int { return t.tally.schedules[h] }

// HasName reports whether any directory has a live snapshot of that name.
func (t *Table) HasName(name string) bool { return t.tally.names[name] > 0 }
