package mdsim

import "testing"

func TestUsageByOwner(t *testing.T) {
	from, seeds := number(t, "CAPSTAN_SIM_FROM", 1), number(t, "CAPSTAN_SIM_SEEDS", 30)
	for seed := from; seed < from+seeds; seed++ {
		o := Options{Seed: seed, Owners: true, Snapshots: seed%4 == 0, Walk: seed%5 == 0}
		if seeds == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SIM_FROM=%d CAPSTAN_SIM_SEEDS=1: %v", seed, err)
		}
	}
}
