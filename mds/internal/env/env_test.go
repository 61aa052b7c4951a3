package env

import (
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

func TestAllocatorFollowsTheInodeRanges(t *testing.T) {
	e := Env{Rank: 1, InoRanges: []uint64{2}, FSMap: &clustermap.FSMap{MaxRanks: 2, NextInoRange: 4,
		Ranks: map[wire.Rank]clustermap.RankInfo{
			0: {State: clustermap.RankActive, InoRanges: []uint64{1}},
			2: {State: clustermap.RankStopped, InoRanges: []uint64{3}},
		}}}
	for ino, want := range map[wire.Ino]wire.Rank{wire.RootIno: 0, 1 << 40: 0, 2 << 40: 1, 3 << 40: 1, 4 << 40: wire.NoRank} {
		if got := e.Allocator(ino); got != want {
			t.Errorf("%v: rank %d, want %d", ino, got, want)
		}
	}
}

func TestMapWaitEndsAtItsDeadlineOrANewMap(t *testing.T) {
	e, woken := Env{Now: 10}, 0
	e.OnNextMap(10, func() { woken++ })
	e.OnNextMap(20, func() { woken++ })
	e.WakeMapWaiters(false)
	if woken != 1 || e.Timers.Next() != 20 {
		t.Errorf("at the first deadline: %d woken, next tick %d", woken, e.Timers.Next())
	}
	e.WakeMapWaiters(true)
	if woken != 2 || e.Timers.Next() != 0 {
		t.Errorf("with a new map: %d woken, next tick %d", woken, e.Timers.Next())
	}
}
