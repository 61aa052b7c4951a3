package mdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestUsageByOwner(t *testing.T) {
	from, count := seeds.First(t), number(t, "CAPSTAN_SIM_SEEDS", 30)
	for seed := from; seed < from+count; seed++ {
		o := Options{Seed: seed, Owners: true, Snapshots: seed%4 == 0, Walk: seed%5 == 0}
		if count == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1: %v", seed, err)
		}
	}
}
