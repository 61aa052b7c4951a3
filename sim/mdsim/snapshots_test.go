package mdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/mds"
)

func TestSnapshots(t *testing.T) {
	from, seeds, taken := number(t, "CAPSTAN_SIM_FROM", 1), number(t, "CAPSTAN_SIM_SEEDS", 50), 0
	for seed := from; seed < from+seeds; seed++ {
		o := Options{Seed: seed, Snapshots: true, Walk: seed%5 == 0, Result: &Result{}}
		if seeds == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SIM_FROM=%d CAPSTAN_SIM_SEEDS=1 (%s): %v", seed, o.Result.Class, err)
		}
		taken += o.Result.Snapshots
	}
	if t.Logf("%d snapshots", taken); uint64(taken) < seeds {
		t.Error("too few snapshots were taken")
	}
}

// Its clients write no data, so SN6 is left to sim/livesim.
func TestSeededSnapshotBugsAreCaught(t *testing.T) {
	for rule, bug := range map[string]mds.Fault{"SN1": mds.FaultSnapUnstored, "SN2": mds.FaultSnapUnmarked,
		"SN3": mds.FaultSnapTableUnread, "SN4": mds.FaultSnapPurged, "SN5": mds.FaultSnapMovedOut,
		"SN7": mds.FaultSnapUntrimmed, "SN8": mds.FaultSnapNeverThaws, "SN9": mds.FaultSnapStatsLag} {
		t.Run(rule, func(t *testing.T) {
			for seed := range uint64(500) {
				if err := Run(Options{Seed: seed, Snapshots: true, Faults: bug, Walk: rule == "SN8"}); err != nil {
					t.Logf("seed %d: %.150v", seed, err)
					return
				}
			}
			t.Error("no seed notices the bug")
		})
	}
}
