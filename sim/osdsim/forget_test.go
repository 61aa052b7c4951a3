package osdsim

import (
	"cmp"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
)

// CAPSTAN_SIM_FORGET sets the number of seeds. With one and -v, the run is printed.
func TestADiskThatForgetsLosesNothing(t *testing.T) {
	runs := uint64(4 * len(classes))
	if raceEnabled {
		runs = 4
	}
	runs = number(t, "CAPSTAN_SIM_FORGET", runs)
	from := seeds.First(t)
	forgot := 0
	for seed := from; seed < from+runs; seed++ {
		var r Result
		o := Options{Seed: seed, Forget: true, Result: &r}
		if runs == 1 && testing.Verbose() {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		forgot += r.Forgot
	}
	t.Logf("a disk forgot in %d of %d runs", forgot, runs)
}

// mustCatch searches for a seed that fails with the options' seeded bug, and passes without it. It
// begins at the options' seed, if they have one.
func mustCatch(t *testing.T, o Options) {
	t.Helper()
	mustCatchAs(t, o, "")
}

// mustCatchAs is mustCatch for a failure whose text contains found.
func mustCatchAs(t *testing.T, o Options, found string) {
	t.Helper()
	from := cmp.Or(o.Seed, seeds.First(t))
	for o.Seed = from; o.Seed < from+1000; o.Seed++ {
		if err := Run(o); err != nil && strings.Contains(err.Error(), found) {
			t.Logf("caught by seed %d: %.200v", o.Seed, err)
			o.Faults, o.MonFaults = 0, 0
			if err := Run(o); err != nil {
				t.Errorf("seed %d fails without the bug too: %v", o.Seed, err)
			}
			return
		}
	}
	t.Error("no seed catches it")
}

func TestAnOlderDiskThatWinsIsCaught(t *testing.T) {
	mustCatch(t, Options{Forget: true, Faults: osd.FaultPrimaryAlwaysWins})
}
