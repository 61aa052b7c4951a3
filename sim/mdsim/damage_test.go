package mdsim

import (
	"os"
	"testing"
)

func TestNoErrorOfAnObjectStopsARank(t *testing.T) {
	from, seeds, errors := number(t, "CAPSTAN_SIM_FROM", 1), number(t, "CAPSTAN_SIM_SEEDS", 60), 0
	for seed := from; seed < from+seeds; seed++ {
		o := Options{Seed: seed, Snapshots: seed%3 == 0, Class: os.Getenv("CAPSTAN_SIM_CLASS"), Result: &Result{},
			ObjectErrors: []float64{0.01, 0.1}[seed%2]}
		if seeds == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SIM_FROM=%d CAPSTAN_SIM_SEEDS=1: %.600v", seed, err)
		}
		errors += o.Result.ObjectErrors
	}
	if t.Logf("%d operations have failed", errors); uint64(errors) < seeds {
		t.Error("too few operations have failed")
	}
}
