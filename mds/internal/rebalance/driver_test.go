package rebalance

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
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
