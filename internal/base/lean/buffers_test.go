package lean

import "testing"

func TestOnlyAHeapOfBuffersIsCollectedEarly(t *testing.T) {
	for _, c := range []struct {
		liveMiB, scannedMiB uint64
		want                int
	}{{0, 0, 100}, {60, 2, 100}, {120, 2, 50}, {4000, 2, 25}, {4000, 2500, 100}} {
		if got := growthPercent(c.liveMiB<<20, c.scannedMiB<<20); got != c.want {
			t.Errorf("%+v: got %d", c, got)
		}
	}
}
