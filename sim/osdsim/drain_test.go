package osdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// TestAnOSDIsDrainedAndRemovedUnderFaults: see drain.go. CAPSTAN_SIM_DRAIN plays so many seeds.
func TestAnOSDIsDrainedAndRemovedUnderFaults(t *testing.T) {
	def := uint64(40)
	if raceEnabled {
		def = 4
	}
	from := seeds.First(t)
	for s := range number(t, "CAPSTAN_SIM_DRAIN", def) {
		var r Result
		o := Options{Seed: from + s, Class: "moves", Drain: true, Result: &r}
		if testing.Verbose() && def == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("seed %d: %v", from+s, err)
		} else if r.Drained == 0 && r.Lost == 0 {
			t.Errorf("seed %d: nothing was drained", from+s)
		}
	}
}
