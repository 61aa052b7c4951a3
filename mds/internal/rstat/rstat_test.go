package rstat_test

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/wire"
)

const lagNs = 1e6

// world is a rank whose peers never answer. It is the host of its own locks.
type world struct {
	*replica.Manager
	f         *ranktest.Fixture
	stats     *rstat.Tracker
	top, leaf *cache.Inode
}

func (*world) Base(*locker.Lock)                  {}
func (*world) Reissue(locker.Object)              {}
func (*world) Wake(set *locker.LockSet)           { set.User.(func())() }
func (*world) AfterLinking(wire.Ino, func()) bool { return false }
func (*world) Undecided() func() []wire.Rank      { return func() []wire.Rank { return nil } }

func newWorld() *world {
	f := ranktest.New(0)
	w := &world{f: f, top: f.Add(f.Root, "top", record.ModeDir)}
	w.leaf = f.Add(w.top, "leaf", record.ModeDir)
	deps := replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: locker.New(w), Log: f.Log}
	w.Manager = replica.New(deps, func() bool { return false })
	w.stats = rstat.New(deps, &w.Rstats, w, new(int64(lagNs)))
	return w
}

func (w *world) create(dir *cache.Inode, name string) {
	w.stats.Count(w.f.Add(dir, name, record.ModeReg).Primary(), +1)
}

// filesAfter lets time pass and returns the count in the header of top.
func (w *world) filesAfter(ns int64) uint64 {
	w.f.Env.Now += ns
	w.Run()
	w.stats.Run()
	w.Settle()
	w.f.Flush()
	return w.top.Dir().Header.RFiles
}

func TestDeltasWaitForTheLagOrAReader(t *testing.T) {
	w := newWorld()
	w.create(w.leaf, "a")
	if early, late := w.filesAfter(lagNs-1), w.filesAfter(1); early != 0 || late != 1 {
		t.Errorf("%d files before the lag and %d after", early, late)
	}
	w.create(w.leaf, "b")
	read := w.stats.Read(w.top.Ino(), func() {})
	if got := w.filesAfter(0); got != 2 || !read.Done() {
		t.Errorf("%d files, read done: %t", got, read.Done())
	}
}

func TestPropagationIsDeferredDuringAGather(t *testing.T) {
	w := newWorld()
	w.f.Subtrees.Set(record.Subtree{Ino: 1 << 50, State: record.Exported, Rank: 1, Named: true,
		Parent: w.top.Ino(), Name: "exported"})
	read := w.stats.Read(w.top.Ino(), func() {})
	w.filesAfter(0)
	w.create(w.leaf, "a")
	if got := w.filesAfter(lagNs); got != 0 || !slices.Equal(read.Awaits(), []wire.Rank{1}) {
		t.Errorf("%d files while the read waits for %v", got, read.Awaits())
	}
	if got := w.filesAfter(rstat.TimeoutNs); got != 1 || !read.Done() {
		t.Errorf("%d files after the timeout, read done: %t", got, read.Done())
	}
}

func TestSubtreeRootIsPendingUntilAcknowledged(t *testing.T) {
	w := newWorld()
	root := w.f.Add(w.f.Cache.LinksDir(0).Inode(), "root", record.ModeDir)
	w.f.Subtrees.Set(record.Subtree{Ino: root.Ino(), State: record.Imported, Rank: 1, Parent: wire.RootIno})
	w.create(root, "a")
	w.filesAfter(lagNs)
	w.stats.PeerUp(1)
	if len(w.f.ToPeers) != 2 || len(w.stats.Pending()) != 1 {
		t.Fatalf("sent %v, pending %v", w.f.ToPeers, w.stats.Pending())
	}
	w.stats.Handle(1, &wire.SumsTaken{Sums: *w.f.ToPeers[1].(*wire.Sums)})
	if root.Rec.Rstat().RFiles != 1 || len(w.stats.Pending()) != 0 {
		t.Errorf("recorded %v, pending %v", root.Rec.Rstat(), w.stats.Pending())
	}
}

func TestTasksDoNotGrowWithRootsRepeatsOrReaders(t *testing.T) {
	w := newWorld()
	w.f.Subtrees.Set(record.Subtree{Ino: 1 << 50, State: record.Exported, Rank: 1, Named: true,
		Parent: w.top.Ino(), Name: "exported"})
	roots, served := []wire.Ino{w.top.Ino()}, 0
	for i := range wire.Ino(100) {
		roots = append(roots, 1<<51+i)
	}
	for range 100 {
		w.stats.Handle(2, &wire.SumsAsk{Seq: 1, Below: roots, Left: 1e9})
		w.stats.Read(w.top.Ino(), func() { served++ })
	}
	w.filesAfter(0)
	if w.stats.Tasks() != 9 {
		t.Errorf("%d tasks, want one report and eight reads", w.stats.Tasks())
	}
	w.filesAfter(rstat.TimeoutNs)
	w.filesAfter(rstat.TimeoutNs)
	if served != 100 {
		t.Errorf("%d readers served", served)
	}
}

func TestFileReportWaitsForAFragmentBeingImported(t *testing.T) {
	w := newWorld()
	const dir, frag, file = 1 << 50, 1<<50 + 1, 1<<50 + 2
	w.f.Subtrees.Set(record.Subtree{Ino: dir, State: record.Exported, Rank: 1, Parent: wire.RootIno, Name: "d"})
	w.f.Subtrees.Set(record.Subtree{Ino: frag, State: record.Importing, Rank: 1, Parent: dir, Name: "/80000"})
	w.stats.Handle(2, &wire.Charge{Ino: file, Dir: dir, Name: "f"})
	w.f.Flush()
	if len(w.f.ToPeers) != 0 {
		t.Errorf("the sender was sent back to the exporter: %+v", w.f.ToPeers[0])
	}
}

func TestDeepTreeIsPropagatedInTurns(t *testing.T) {
	const depth = 10_000
	w := newWorld()
	for dir, i := w.leaf, 0; i < depth; i++ {
		w.f.Inos.Refill()
		dir = w.f.Add(dir, "d", record.ModeDir)
		w.create(dir, "f")
	}
	total := 0
	for files := uint64(0); files < depth; total += w.f.Env.StepWork() {
		w.f.Env.BeginStep()
		entries := w.f.Env.Counts.Entries
		files = w.filesAfter(lagNs)
		if work, n := w.f.Env.StepWork(), w.f.Env.Counts.Entries-entries; work > 2*env.TurnWork || n > 20 {
			t.Fatalf("a step did %d units of work and journaled %d entries", work, n)
		}
	}
	if total > 20*depth {
		t.Errorf("%d units of work for %d directories", total, depth)
	}
}
