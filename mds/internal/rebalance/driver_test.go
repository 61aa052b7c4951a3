package rebalance

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// recorder stands in for the Migrator.
type recorder struct {
	moves []migrate.Move
	done  []func(errno.Code)
}

func (r *recorder) Start(mv migrate.Move, done func(errno.Code)) {
	r.moves, r.done = append(r.moves, mv), append(r.done, done)
}

type pins map[*cache.Inode]string

func (p pins) Holds(in *cache.Inode) string { return p[in] }
func (pins) Hashed(*cache.Inode) bool       { return false }
func (pins) Override(*cache.Inode)          {}

func setup(rank wire.Rank) (*ranktest.Fixture, *Driver, *recorder) {
	f, rec := ranktest.New(rank), &recorder{}
	f.SetRanks(2)
	deps := Deps{Locator: f.Locator, Log: f.Log, Peers: f.Peers, Load: f.Load, Migrator: rec}
	return f, New(balancer.Config{Interval: 10}, deps), rec
}

func TestPlanNeedsARecentReportOfEveryRank(t *testing.T) {
	f, d, _ := setup(Leader)
	for i := range 9 {
		if i == 1 {
			d.Handle(1, &wire.RankLoad{})
		}
		d.Run()
		if _, blocked := d.loads(); (blocked == "") != (i >= warmupIntervals && i <= 1+staleIntervals) {
			t.Errorf("interval %d: blocked %q", i, blocked)
		}
		f.Env.Now += 10
	}
}

func TestOnlyTheLeaderMovesOnlyUnpinnedDirectories(t *testing.T) {
	f, d, rec := setup(1)
	pinned, free := f.Add(f.Root, "a", record.ModeDir), f.Add(f.Root, "b", record.ModeDir)
	d.Pins = pins{pinned: "pinned"}
	d.Handle(2, &wire.MoveDir{Ino: free.Ino()})
	d.Handle(Leader, &wire.MoveDir{Ino: pinned.Ino()})
	d.Handle(Leader, &wire.MoveDir{Ino: free.Ino()})
	f.Flush()
	if len(rec.moves) != 1 || rec.moves[0].Ino != free.Ino() || !rec.moves[0].Balancing {
		t.Errorf("moves: %+v", rec.moves)
	}
	if got := f.ToPeers[0].(*wire.MoveEnded); errno.Code(got.Errno) != errno.EBUSY {
		t.Errorf("answer for the pinned directory: %+v", got)
	}
}

func TestOnlyIdleSubtreesBeyondARanksShareReturn(t *testing.T) {
	const ranks = 125
	const share = subtree.MaxRows / 2 / ranks
	f, d, rec := setup(1)
	f.SetRanks(ranks)
	var roots []*cache.Inode
	importUpTo := func(count int) {
		for len(roots) < count {
			in := f.Add(f.Root, fmt.Sprint(len(roots)), record.ModeDir)
			f.Subtrees.Set(record.Subtree{Ino: in.Ino(), State: record.Imported, Rank: 2})
			roots = append(roots, in)
		}
	}
	importUpTo(share)
	pinned, busy, large := roots[0], roots[1], roots[2]
	d.Pins = pins{pinned: "pinned"}
	large.Dir().Header.RFiles = maxEntries + 1
	f.Load.Add(load.Work{Dir: busy.Ino(), Counter: &busy.Dir().Load})
	f.Load.EndStep(f.Env.Now, 1e6, 1e6)
	d.returnIdle()
	if len(rec.moves) > 0 {
		t.Fatalf("within its share, the rank moves %+v", rec.moves)
	}

	importUpTo(share + 5)
	d.returnIdle()
	var moved []wire.Ino
	for _, mv := range rec.moves {
		if mv.To != 2 {
			t.Errorf("%v goes to rank %d, and not to that of its parent", mv.Ino, mv.To)
		}
		moved = append(moved, mv.Ino)
	}
	if want := []wire.Ino{roots[3].Ino(), roots[4].Ino()}; !slices.Equal(moved, want) {
		t.Errorf("%v return, want %v", moved, want)
	}
}
