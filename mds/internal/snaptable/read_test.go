package snaptable

import (
	"errors"
	"reflect"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/sim/objects"
	"github.com/capstan-fs/capstan/wire"
)

// world is a stored table with the copy of its writer.
type world struct {
	*testing.T
	objects.Store
	table      Table
	reads      int
	beforeRead func()
}

func (w *world) Do(_ journal.Pos, obj wire.ObjectID, ops []wire.ObjOp, done objio.Done) {
	if !ops[0].Kind.Mutates() {
		w.reads++
		w.beforeRead()
	}
	errno, res, err := w.Apply(obj, ops)
	w.must(err)
	done(errno, res)
}

func (w *world) must(err error) {
	if err != nil {
		w.Fatal(err)
	}
}

func (w *world) change(rows ...wire.Snapshot) {
	Object{Store: w}.Write(w.table.Header, Change{Rows: rows}, w.must)
	w.table.Apply(rows)
}

func (w *world) expect(got *Table, mostReads int) {
	w.Helper()
	if got.Header != w.table.Header || !reflect.DeepEqual(got.Rows(0), w.table.Rows(0)) || w.reads > mostReads {
		w.Fatalf("%d reads gave %d rows of %+v; want %d of %+v", w.reads, len(got.Rows(0)), got.Header, len(w.table.Rows(0)), w.table.Header)
	}
	w.reads = 0
}

const pages = 5

func newWorld(t *testing.T) *world {
	w := &world{T: t, Store: objects.Store{}, beforeRead: func() {}}
	var rows []wire.Snapshot
	for id := range wire.SnapID(pages * wire.MaxSnapPage) {
		rows = append(rows, wire.Snapshot{ID: id + 1, Root: 7, State: wire.SnapLive})
	}
	rows[100].Terms = &wire.SnapTerms{UID: 1001, Protected: true}
	w.change(rows...)
	return w
}

func TestATableThatKeepsChangingIsReadOnce(t *testing.T) {
	w := newWorld(t)
	w.beforeRead = func() {
		if w.reads > 100 {
			t.Fatal("the read does not end")
		}
		rows := w.table.Rows(0)
		w.change(wire.Snapshot{ID: rows[0].ID, Root: 7, State: wire.SnapGone})
		w.change(wire.Snapshot{ID: rows[len(rows)-9].ID, Root: 7, State: wire.SnapDeleted},
			wire.Snapshot{ID: w.table.Last + 1, Root: 8, State: wire.SnapLive, Terms: &wire.SnapTerms{Key: "tenant"}})
	}
	var copied Table
	Object{Store: w}.Update(&copied, w.must)
	w.expect(&copied, pages+1)
	if got := copied.RowsOf(Holder{Key: "tenant"}); got != pages+1 || copied.RowsOf(Holder{UID: 1001}) != 1 {
		t.Errorf("the tenant has %d rows, and the user %d", got, copied.RowsOf(Holder{UID: 1001}))
	}
}

func TestAnUpdateReadsOnlyTheChangesWhileTheyAreKept(t *testing.T) {
	w := newWorld(t)
	var copied Table
	for _, step := range []struct{ changes, reads int }{{0, pages + 1}, {changesPerRead + 1, 2}, {keptChanges + 1, pages + 2}} {
		for range step.changes {
			w.change(wire.Snapshot{ID: w.table.Last + 1, Root: 8, State: wire.SnapLive})
		}
		Object{Store: w}.Update(&copied, w.must)
		w.expect(&copied, step.reads)
	}
}

func TestAStandbysCopyCostsTheStartingRankOnlyAFewReads(t *testing.T) {
	w := newWorld(t)
	stored := Object{Store: w}
	schedule := func(root wire.Ino, every uint32) {
		s := wire.SnapSchedule{Root: root, EverySeconds: every}
		s.SetTerms(wire.SnapTerms{UID: 1001})
		stored.Write(w.table.Header, Change{Schedules: []wire.SnapSchedule{s}}, w.must)
	}
	schedule(7, 60)
	w.change(wire.Snapshot{ID: 3, Root: 7, State: wire.SnapGone})
	var copied Copy
	w.must(copied.Refresh(stored))
	w.reads = 0

	schedule(7, 0)
	schedule(8, 60)
	w.change(wire.Snapshot{ID: w.table.Last + 1, Root: 8, State: wire.SnapLive, Terms: &wire.SnapTerms{Key: "tenant"}})
	stored.Write(w.table.Header, Change{Clones: []Clones{{Of: 5, Dirs: []wire.Ino{9}}}, TermsFrom: 4}, w.must)
	got, err := copied.Take(stored)
	w.must(err)
	w.expect(got, 3)
	stored.Read(func(cold *Table, err error) {
		w.must(err)
		if !reflect.DeepEqual(got, cold) {
			t.Errorf("the copy has schedules %v and clones %v; a cold read has %v and %v", got.Schedules, got.Clones, cold.Schedules, cold.Clones)
		}
	})
}

func TestAStandbyDropsItsCopyOfATableThatWasRewritten(t *testing.T) {
	for name, rewrite := range map[string]func(*world){
		"too many changes": func(w *world) {
			for range keptChanges + 1 {
				w.change(wire.Snapshot{ID: w.table.Last + 1, Root: 8, State: wire.SnapLive})
			}
		},
		"a repair":                    func(w *world) { w.repair(&w.table) },
		"a repair without the header": func(w *world) { w.repair(&Table{}) },
		"the object is lost":          func(w *world) { clear(w.Store) },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.change(wire.Snapshot{ID: 3, Root: 7, State: wire.SnapGone})
			var copied Copy
			w.must(copied.Refresh(Object{Store: w}))
			rewrite(w)
			if got, err := copied.Take(Object{Store: w}); got != nil || !errors.Is(err, ErrRewritten) {
				t.Errorf("Take returns a table: %v, and %v", got != nil, err)
			}
		})
	}
}

func (w *world) repair(salvaged *Table) {
	_, _, err := w.Apply(Object{}.ID(), Rebuild(salvaged, nil, nil, 1<<20))
	w.must(err)
}
