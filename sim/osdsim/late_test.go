package osdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// CAPSTAN_SIM_LATE sets the number of seeds for each kind of pool. With one and -v, the run is printed.
func TestAnOlderDiskAndLateBootsLoseNothing(t *testing.T) {
	runs := uint64(len(classes))
	if raceEnabled {
		runs = 1
	}
	runs = number(t, "CAPSTAN_SIM_LATE", runs)
	from := seeds.First(t)
	for _, kind := range poolKinds {
		t.Run(string(kind), func(t *testing.T) {
			t.Parallel()
			var sum Result
			for seed := from; seed < from+runs; seed++ {
				o := lateOptions(seed, kind)
				o.Result = new(Result)
				if runs == 1 && testing.Verbose() {
					o.Verbose = t.Logf
				}
				if err := Run(o); err != nil {
					t.Errorf("seed %d: %.600v", seed, err)
				}
				sum.add(o.Result)
			}
			t.Logf("a disk went back in %d of %d runs, and %d PGs were outdated", sum.Forgot, runs, sum.Outdated)
			if runs >= uint64(len(classes)) && sum.Outdated == 0 {
				t.Error("no PG went on with an older copy")
			}
		})
	}
}

func lateOptions(seed uint64, kind PoolKind) Options {
	return Options{Seed: seed, Pool: kind, Ledger: true, Late: true, Queues: seed%2 == 0}
}

func TestAMissingMarkIsCaught(t *testing.T) {
	for name, c := range map[string]struct {
		kind  PoolKind
		found string
	}{
		"an old disk deletes newer shards":            {Code4And2, "EC4"},
		"an old disk deletes newer compressed copies": {Compressed, "EC4"},
		"a long absence overwrites the newer copy":    {Replicas, "ledger"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := lateOptions(0, c.kind)
			o.MonFaults = MonKeepsNoFormer
			mustCatchAs(t, o, c.found)
		})
	}
}
