package mdsim

import "testing"

func TestRegionsExclude(t *testing.T) {
	from := number(t, "CAPSTAN_SIM_FROM", 1)
	for i := range number(t, "CAPSTAN_SIM_SEEDS", 60) {
		if err := Run(Options{Seed: uint64(from + i), Class: regionsClass.name}); err != nil {
			t.Errorf("seed %d: %v", from+i, err)
		}
	}
}
