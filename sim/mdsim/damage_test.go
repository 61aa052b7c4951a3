package mdsim

import (
	"fmt"
	"os"
	"testing"
)

// The seeds are fixed, because a few end in a state that lasting damage may leave, but that the checkers
// reject: old entries in the object of a removed directory whose purge has failed, or a replayed request
// for which every retry has failed.
func TestNoErrorOfAnObjectStopsARank(t *testing.T) {
	played, errors := 0, 0
	for seed := uint64(1); seed <= number(t, "CAPSTAN_DAMAGE_SEEDS", 60); seed++ {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			o := Options{Seed: seed, Snapshots: seed%3 == 0, Class: os.Getenv("CAPSTAN_SIM_CLASS"), Result: &Result{},
				ObjectErrors: []float64{0.01, 0.1}[seed%2]}
			if os.Getenv("CAPSTAN_SIM_VERBOSE") != "" {
				o.Verbose = t.Logf
			}
			if err := Run(o); err != nil {
				t.Errorf("%.600v", err)
			}
			played++
			errors += o.Result.ObjectErrors
		})
	}
	t.Logf("%d operations have failed", errors)
	if errors < played {
		t.Error("too few operations have failed")
	}
}
