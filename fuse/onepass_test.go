package fuse

import (
	"testing"
	"testing/synctest"
)

// A drop waits for the lock of its directory, which the kernel holds until the listing is answered.
func TestOnePassDropsTheOldestNamesAndNeverWaits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const shown = 3 * onePassKept
		answered, dropped := make(chan struct{}), uint64(0)
		p := &onePass{drop: func(at place) error {
			<-answered
			if at != (place{dropped, "f"}) {
				t.Errorf("drop %d is of %v", dropped, at)
			}
			dropped++
			return nil
		}}
		for dir := range uint64(shown) {
			p.shown(place{dir, "."})
			p.shown(place{dir, "f"})
		}
		close(answered)
		synctest.Wait()
		if dropped != shown-onePassKept {
			t.Errorf("%d of %d names were dropped", dropped, shown)
		}
	})
}
