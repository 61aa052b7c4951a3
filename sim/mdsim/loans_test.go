package mdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

func TestReadReplicas(t *testing.T) {
	from, count := seeds.First(t), number(t, "CAPSTAN_SIM_SEEDS", 20)
	var reads, borrowed int
	for seed := from; seed < from+count; seed++ {
		o := Options{Seed: seed, Loans: true, Snapshots: seed%5 == 0, Walk: seed%4 == 1, Result: &Result{}}
		if seed%3 != 0 {
			o.Class = readsClass.name
		}
		if count == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1: %v", seed, err)
		}
		reads += o.Result.ReplicaReads
		borrowed += o.Result.Borrowed
	}
	t.Logf("replicas answered %d reads, with %d borrowed caps", reads, borrowed)
	if uint64(borrowed) < count {
		t.Error("too few caps were borrowed")
	}
}
