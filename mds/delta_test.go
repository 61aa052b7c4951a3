package mds

import (
	"bytes"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// withRanks runs a test on one rank and on three.
func withRanks(t *testing.T, test func(t *testing.T, n int)) {
	for _, n := range []int{1, 3} {
		t.Run(fmt.Sprint(n, " ranks"), func(t *testing.T) { test(t, n) })
	}
}

// largeRanks has segments of the default size and no invariant walk after each step.
func largeRanks(t *testing.T, n int) *ranks {
	rk := newRanks(t, 1, n)
	for _, w := range rk.w {
		w.cfg.Check, w.cfg.SegmentBytes = false, 2<<20
		w.r.cfg.Check, w.r.log.Normal.SegmentBytes = false, 2<<20
		w.r.subtrees.Shortcuts.Eager = false
	}
	return rk
}

// dirPerRank makes one directory on each rank.
func (u *user) dirPerRank() (dirs []wire.Ino) {
	for i := range u.rk.w {
		dirs = append(dirs, u.mkdir(wire.RootIno, fmt.Sprint("rank", i)))
		if i > 0 && u.pin(dirs[i], i).Errno != 0 {
			u.rk.t.Fatalf("cannot pin a directory to rank %d", i)
		}
	}
	return dirs
}

// journalPerOp is how many bytes all ranks journal per call of op.
func (rk *ranks) journalPerOp(n int, op func(i int)) int {
	total := func() (sum int) {
		for _, w := range rk.w {
			sum += int(w.r.log.End())
		}
		return sum
	}
	before := total()
	for i := range n {
		op(i)
	}
	return (total() - before) / n
}

func TestJournalBytesDoNotGrowWithLinksOrXattrs(t *testing.T) {
	size := 100
	if os.Getenv("CAPSTAN_REAL") != "" {
		size = 1000
	}
	withRanks(t, func(t *testing.T, ranks int) {
		cost := func(n int) map[string]int {
			rk := largeRanks(t, ranks)
			u := rk.user()
			dirs := u.dirPerRank()
			file, out := u.create(dirs[0], "file"), map[string]int{}
			out["link"] = rk.journalPerOp(n, func(i int) {
				u.must(&wire.Request{Op: wire.OpLink, Ino: dirs[i%ranks], Name: fmt.Sprint("a", i), Other: file})
			})
			out["rename"] = rk.journalPerOp(n, func(i int) {
				u.must(&wire.Request{Op: wire.OpRename, Ino: dirs[i%ranks], Name: fmt.Sprint("a", i), NewDir: dirs[(i+1)%ranks], NewName: fmt.Sprint("b", i)})
			})
			out["setxattr"] = rk.journalPerOp(n, func(i int) {
				u.must(&wire.Request{Op: wire.OpSetxattr, Ino: file, Xname: fmt.Sprint("user.", i), Xval: make([]byte, 16)})
			})
			out["unlink"] = rk.journalPerOp(n, func(i int) {
				u.must(&wire.Request{Op: wire.OpUnlink, Ino: dirs[(i+1)%ranks], Name: fmt.Sprint("b", i)})
			})
			t.Logf("%d names: journal bytes per operation: %v", n, out)
			return out
		}
		small := cost(size)
		for op, large := range cost(10 * size) {
			if large > small[op]*5/4 {
				t.Errorf("%s journals %d bytes with %d names and %d with ten times as many", op, small[op], size, large)
			}
		}
	})
}

// listModel edits the names and xattrs of one file at random and knows what they must be.
type listModel struct {
	u      *user
	dirs   []wire.Ino
	file   wire.Ino
	names  []record.Backpointer
	xattrs map[string][]byte
}

func (m *listModel) edit(step, wantNames int) {
	rng := m.u.rk.rng
	i, key := rng.Intn(len(m.names)), fmt.Sprint("user.", rng.Intn(12))
	from, to := m.names[i], record.Backpointer{Dir: m.dirs[rng.Intn(len(m.dirs))], Name: fmt.Sprint("n", step)}
	switch op := rng.Intn(10); {
	case op < 4 && len(m.names) < wantNames:
		m.u.must(&wire.Request{Op: wire.OpLink, Ino: to.Dir, Name: to.Name, Other: m.file})
		m.names = append(m.names, to)
	case op < 4 && len(m.names) > 1:
		m.u.must(&wire.Request{Op: wire.OpUnlink, Ino: from.Dir, Name: from.Name})
		m.names = slices.Delete(m.names, i, i+1)
	case op == 4:
		m.u.must(&wire.Request{Op: wire.OpRename, Ino: from.Dir, Name: from.Name, NewDir: to.Dir, NewName: to.Name})
		m.names[i] = to
	case op < 7 && m.xattrs[key] != nil:
		m.u.must(&wire.Request{Op: wire.OpRmxattr, Ino: m.file, Xname: key})
		delete(m.xattrs, key)
	default:
		m.xattrs[key] = bytes.Repeat([]byte{byte(step)}, 1+rng.Intn(700))
		m.u.must(&wire.Request{Op: wire.OpSetxattr, Ino: m.file, Xname: key, Xval: m.xattrs[key]})
	}
}

func (m *listModel) check(t *testing.T) {
	t.Helper()
	got := map[string][]byte{}
	for _, kv := range m.u.must(&wire.Request{Op: wire.OpGetxattrs, Ino: m.file, Mask: wire.MaskXattr}).Target.Xattrs {
		got[kv.Key] = kv.Val
	}
	if !maps.EqualFunc(got, m.xattrs, bytes.Equal) {
		t.Fatalf("xattrs differ: have %v, want %v", keys(got), keys(m.xattrs))
	}
	byName := func(a, b record.Backpointer) int { return strings.Compare(a.Name, b.Name) }
	in := m.u.rk.w[m.u.said].r.cache.Inode(m.file)
	have, want := slices.SortedFunc(in.Rec.AllBacks(), byName), slices.SortedFunc(slices.Values(m.names), byName)
	if in.InLinksDir() && !slices.Equal(have, want) {
		t.Fatalf("back-pointers %v, want %v", have, want)
	}
}

// Segments are small here, so the whole record is in the journal at some crashes and only in the
// dirfrag object at others.
func TestEditedListsSurviveCrashes(t *testing.T) {
	withRanks(t, func(t *testing.T, ranks int) {
		for seed := range int64(3) {
			rk := newRanks(t, seed, ranks)
			m := &listModel{u: rk.user(), xattrs: map[string][]byte{}}
			m.dirs = m.u.dirPerRank()
			m.file, m.names = m.u.create(m.dirs[0], "file"), []record.Backpointer{{Dir: m.dirs[0], Name: "file"}}
			for step := range 400 {
				m.edit(step, []int{1, 30, 30, record.InlineBacks}[step/100])
				if rk.rng.Intn(25) == 0 {
					rk.w[0].crash()
					rk.w[0].fsck("after a crash")
					rk.rest()
					m.check(t)
				}
			}
		}
	})
}

func TestSegmentHeadLargerThanAJournalRecord(t *testing.T) {
	withRanks(t, func(t *testing.T, ranks int) {
		const sessions, each = 4, 100_000
		rk := largeRanks(t, ranks)
		for range sessions {
			rk.user()
		}
		w := rk.w[ranks-1]
		for _, s := range w.r.sessions.All() {
			for tid := range wire.Tid(each) {
				s.Done.Add(record.Completed{Tid: tid + 1, Ino: wire.FirstFreeIno}, s.OldestUnfinished)
			}
		}
		for _, torn := range []bool{false, true} {
			w.r.newSegment()
			head := w.r.log.LastSegment()
			if size := int(w.r.log.End() - head); size <= journal.DefaultLimits.Record {
				t.Fatalf("the head has only %d bytes", size)
			}
			w.r.log.ExpireBefore(head)
			w.tick(1e6)
			w.endWrite(0)
			w.hold = torn
			w.quiet()
			w.r.log.ExpireSoon()
			w.tick(1e6)
			w.quiet()
			w.writes, w.hold = nil, false
			w.crash()
			rk.w[0].fsck("after the crash")
			rk.rest()
			if w.r.sessions.Len() != sessions {
				t.Fatalf("torn %v: %d sessions after the replay", torn, w.r.sessions.Len())
			}
			for _, s := range w.r.sessions.All() {
				if s.Done.Len() != each {
					t.Fatalf("torn %v: %d completed requests after the replay, want %d", torn, s.Done.Len(), each)
				}
			}
		}
	})
}

// The rank that takes the file over has no earlier record that edits could apply to.
func TestEditedListsSurviveAMigration(t *testing.T) {
	rk := largeRanks(t, 3)
	m := &listModel{u: rk.user(), xattrs: map[string][]byte{}}
	m.dirs = m.u.dirPerRank()
	m.file, m.names = m.u.create(m.dirs[2], "file"), []record.Backpointer{{Dir: m.dirs[2], Name: "file"}}
	for step := range 100 {
		m.edit(step, 30)
	}
	w := rk.w[0]
	rk.want(1)
	w.until("rank 0 has the file", func() bool { return w.r.cache.Inode(m.file) != nil })
	for len(w.writes) > 0 {
		w.endWrite(0)
	}
	w.ops = nil // the links directory is not written
	w.crash()
	rk.rest()
	m.u.at[m.file] = 0
	m.check(t)
}
