package mdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestPlacedDirectories(t *testing.T) {
	from, count, placed := seeds.First(t), number(t, "CAPSTAN_SIM_SEEDS", 20), 0
	for seed := from; seed < from+count; seed++ {
		o := Options{Seed: seed, Class: jobsClass.name, Snapshots: seed%3 == 0, Result: &Result{}}
		if count == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1: %v", seed, err)
		}
		placed += o.Result.Placed
	}
	t.Logf("%d directories were placed", placed)
	if uint64(placed) < count/2 {
		t.Error("too few directories were placed")
	}
}
