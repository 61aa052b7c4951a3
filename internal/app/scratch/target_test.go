package scratch

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

func TestAMigrationLeavesATenthOfItsTargetFree(t *testing.T) {
	for name, c := range map[string]struct {
		space clustermap.PoolSpace
		full  bool
	}{
		"half full":            {clustermap.PoolSpace{Used: 50, Avail: 45, Reserve: 5}, false},
		"nearly full":          {clustermap.PoolSpace{Used: 91, Avail: 4, Reserve: 5}, true},
		"another pool is full": {clustermap.PoolSpace{Used: 50, Reserve: 50}, false},
		"no OSD has reported":  {clustermap.PoolSpace{Limit: wire.NoOSD}, false},
	} {
		if (replicaRoom(c.space) == 0) != c.full {
			t.Errorf("%s: want %v", name, c.full)
		}
	}
}

// poolWithShardDisks has the profile 2+1 on three disks of 1000 MB, of which the first has used some.
func poolWithShardDisks(t *testing.T, class string, usedMB uint64) *clustermap.OSDMap {
	m := &clustermap.OSDMap{Epoch: 1, OSDs: map[wire.OSDID]clustermap.OSD{}, Pools: map[uint32]clustermap.Pool{
		1: {ID: 1, Size: 3, PGNum: 4, Rule: "rule", Coding: clustermap.Coding{K: 2, M: 1, Class: class, Domain: crush.Host}}}}
	for id := range wire.OSDID(3) {
		m.OSDs[id] = clustermap.OSD{ID: id, Up: true, In: true, Reweight: crush.One, Total: 1000e6, Used: usedMB * 1e6}
		usedMB = 0
		var err error
		m.Crush, err = m.Crush.WithDevice(crush.Device{ID: int32(id), Weight: crush.One, Class: "hdd"},
			crush.Location{Root: "root", Host: fmt.Sprint("host", id)})
		if err != nil {
			t.Fatal(err)
		}
	}
	m.Crush = m.Crush.WithRule(crush.Replicated("rule", "root", "", crush.Host))
	return m
}

func TestAMigrationCountsTheRoomThatItsShardsWillNeed(t *testing.T) {
	const limitMB = 5000
	for name, c := range map[string]struct {
		class                      string
		usedMB, waitingMB, wantsMB uint64
	}{
		"empty disks":            {"hdd", 0, 0, 1800},
		"one is half full":       {"hdd", 500, 0, 800},
		"earlier data waits":     {"hdd", 500, 700, 100},
		"the replicas' class":    {"", 500, 700, limitMB},
		"a holder is at its end": {"", 900, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			m := poolWithShardDisks(t, c.class, c.usedMB)
			pool := &target{id: 1, maps: func() (*clustermap.OSDMap, *clustermap.FSMap) { return m, nil }}
			movedMB := uint64(0)
			var reportedMB atomic.Uint64
			pool.askBacklog = func(context.Context) (uint64, error) { return (c.waitingMB + reportedMB.Load()) * 1e6, nil }
			for movedMB < limitMB && pool.takeRoom(t.Context(), 10e6) == nil {
				movedMB += 10
				time.AfterFunc(6*time.Second, func() { reportedMB.Add(10) })
			}
			if movedMB != c.wantsMB {
				t.Errorf("%s: it stops after %d MB, want %d", name, movedMB, c.wantsMB)
			}
		})
	}
}

func TestAMigrationKeepsItsRate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const rate, seconds = 1 << 20, 100
		limit := newThrottle(rate)
		began := time.Now()
		for range seconds / 4 {
			done, err := limit.admit(t.Context(), 4*rate)
			if err != nil {
				t.Fatal(err)
			}
			done()
		}
		if took := time.Since(began).Round(time.Second); took != seconds*time.Second { // in virtual time
			t.Errorf("%d MiB have taken %v", seconds, took)
		}
	})
}
