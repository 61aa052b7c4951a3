package osdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// TestAPoolIsRemovedUnderFaults: see poolrm.go. CAPSTAN_SIM_POOLRM plays so many seeds.
func TestAPoolIsRemovedUnderFaults(t *testing.T) {
	def := uint64(3 * len(classes))
	if raceEnabled {
		def = 4
	}
	from := seeds.First(t)
	ops := 0
	for s := range number(t, "CAPSTAN_SIM_POOLRM", def) {
		var r Result
		o := Options{Seed: from + s, Remove: true, Result: &r}
		if err := Run(o); err != nil {
			t.Errorf("seed %d: %v", from+s, err)
		} else if r.Removed == 0 && r.Lost == 0 {
			t.Errorf("seed %d: nothing was removed", from+s)
		}
		ops += r.Ops
	}
	if ops == 0 {
		t.Error("nobody did anything")
	}
}
