package scratch

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/capstan-fs/capstan/clustermap"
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
		if nearlyFull(c.space) != c.full {
			t.Errorf("%s: want %v", name, c.full)
		}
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
