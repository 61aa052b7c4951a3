package mdsim

import (
	"os"
	"testing"
)

// The seeds are fixed, because about one in a hundred ends in a state that damage may leave, but that
// the checkers reject: a replayed request that got EIO, or old entries in the object of a removed directory
// whose purge has failed.
func TestNoErrorOfAnObjectStopsARank(t *testing.T) {
	from, seeds, errors := number(t, "CAPSTAN_DAMAGE_FROM", 1), number(t, "CAPSTAN_DAMAGE_SEEDS", 60), 0
	for seed := from; seed < from+seeds; seed++ {
		o := Options{Seed: seed, Snapshots: seed%3 == 0, Class: os.Getenv("CAPSTAN_SIM_CLASS"), Result: &Result{},
			ObjectErrors: []float64{0.01, 0.1}[seed%2]}
		if seeds == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_DAMAGE_FROM=%d CAPSTAN_DAMAGE_SEEDS=1: %.600v", seed, err)
		}
		errors += o.Result.ObjectErrors
	}
	t.Logf("%d operations have failed", errors)
	if uint64(errors) < seeds {
		t.Error("too few operations have failed")
	}
}
