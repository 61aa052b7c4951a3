package lean

import "testing"

func TestMemoryIsReleasedOnceAfterABurst(t *testing.T) {
	var b bursts
	for i, period := range []struct {
		allocatedMiB, liveMiB uint64
		release               bool
	}{
		{50, 4, false}, {90, 4, false}, {90, 4, true}, {90, 4, false},
		{100, 400, false}, {100, 400, false}, // too little for so large a heap
	} {
		if got := b.ended(period.allocatedMiB<<20, period.liveMiB<<20); got != period.release {
			t.Errorf("period %d: release %v, want %v", i, got, period.release)
		}
	}
}
