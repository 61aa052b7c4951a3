package usage

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/wire"
)

// tree names directory n by its function.
type tree func(wire.Ino) string

func (tree) Client(id uint64) (string, string) { return fmt.Sprint("client.", id), "node:/mnt" }
func (f tree) Path(dir wire.Ino) string        { return f(dir) }

var jobs tree = func(dir wire.Ino) string { return fmt.Sprintf("/scratch/job%d/d%d", dir/10000, dir) }

func TestRowsAreByClientUserAndDirectory(t *testing.T) {
	m := NewMeter(jobs, 10)
	k := Key{Client: 1, UID: 7, PID: 42, Dir: 5}
	m.AddOp(k, wire.OpCreate)
	m.AddOp(k, wire.OpLookup)
	m.AddOp(k, wire.OpCreate)
	m.Add(k, Counts{IOs: 1, ReadBytes: 2, WriteBytes: 3, Waits: 3, WaitNs: 1})
	m.BeginWait(k, wire.OpSetlk)
	m.AddWait(k, wire.OpSetlk, 4)
	m.AddOp(Key{Client: 1, UID: 7}, wire.OpStatfs)
	m.Add(Key{Client: 1, UID: 8, Dir: 5, Below: true}, Counts{ReadBytes: 9})
	want := Window{Ns: 20, Actors: []*Actor{
		{"client.1", "node:/mnt", 7, "", 42, []*Row{
			{"/scratch/job0/d5", 5, false, Counts{3, 1, 2, 3, 4, 5}, []OpCount{{"create", 2}, {"lookup", 1}}},
			{"", 0, false, Counts{Ops: 1}, []OpCount{{"statfs", 1}}}}},
		{"client.1", "node:/mnt", 8, "", 0, []*Row{{"/scratch/job0/d5", 5, true, Counts{ReadBytes: 9}, nil}}},
	}}
	got := m.Window(30)
	slices.SortFunc(got.Actors[0].Rows[0].ByOp, func(a, b OpCount) int { return strings.Compare(a.Op, b.Op) })
	if !reflect.DeepEqual(got, want) {
		t.Errorf("%+v %+v", got.Actors[0], got.Actors[0].Rows[0])
	}
}

func TestAWalkShowsUnderTheTopOfItsTree(t *testing.T) {
	m := NewMeter(jobs, 0)
	for dir := range wire.Ino(5000) {
		m.AddOp(Key{Client: 1, Dir: 30000 + dir}, wire.OpReaddir)
	}
	m.AddOp(Key{Client: 2, Dir: 1}, wire.OpCreate)
	w := m.Window(1)
	rows := w.Actors[0].Rows
	if last := rows[len(rows)-1]; len(rows) != MaxActorRows+1 || last.Path != "/scratch/job3" || !last.Below || last.Ops != 5000-MaxActorRows {
		t.Errorf("%d rows, the last is %+v", len(rows), last)
	}
	if row := w.Actors[1].Rows[0]; row.Path != "/scratch/job0/d1" || row.Below {
		t.Errorf("the walk has cost another client its row: %+v", row)
	}
}

func TestAWindowIsBoundedAndLosesNothing(t *testing.T) {
	m := NewMeter(jobs, 0)
	const n = 200_000
	for i := range uint32(n) {
		m.AddOp(Key{Client: uint64(1 + i%700), UID: i % 13, Dir: wire.Ino(i % 50_021)}, wire.OpGetattr)
	}
	w := m.Window(1)
	var rows, ops uint64
	for _, a := range w.Actors {
		for _, row := range a.Rows {
			rows, ops = rows+1, ops+row.Ops
		}
	}
	if len(w.Actors) != MaxActors+1 || w.Actors[MaxActors].Client != "" || rows > MaxRows+2*(MaxActors+1) || ops != n {
		t.Errorf("%d actors, %d rows, %d of %d operations", len(w.Actors), rows, ops, n)
	}
}

func TestPathsAreBoundedText(t *testing.T) {
	long := "/" + strings.Repeat("n", 250)
	for path, want := range map[string]Row{
		"/a\xff\n/é":            {Path: "/a\\xff\n/é", Ino: 1},
		strings.Repeat(long, 9): {Path: strings.Repeat(long, 4), Below: true},
	} {
		m := NewMeter(tree(func(wire.Ino) string { return path }), 0)
		m.Add(Key{Client: 1, Dir: 1}, Counts{})
		if got := m.Window(1).Actors[0].Rows[0]; !reflect.DeepEqual(*got, want) {
			t.Errorf("%q: %+v", path, got)
		}
	}
}

func TestCommonAncestor(t *testing.T) {
	for _, c := range [][3]string{{"/a/b", "/a/bc", "/a"}, {"/a/b", "/a/b/c", "/a/b"}, {"/a/b/c", "/a", "/a"}, {"/a", "/b", "/"}, {"/", "/b", "/"}} {
		if got := commonAncestor(c[0], c[1]); got != c[2] {
			t.Errorf("%s and %s: %s", c[0], c[1], got)
		}
	}
}
