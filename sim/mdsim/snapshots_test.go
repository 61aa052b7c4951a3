package mdsim

import (
	"os"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/mds"
)

func TestSnapshots(t *testing.T) {
	from, count, taken := seeds.First(t), number(t, "CAPSTAN_SIM_SEEDS", 50), 0
	for seed := from; seed < from+count; seed++ {
		o := Options{Seed: seed, Snapshots: true, Class: os.Getenv("CAPSTAN_SIM_CLASS"), Walk: seed%5 == 0, Result: &Result{}}
		if o.Class == "" && seed%8 == 0 {
			o.Class = regionsClass.name // only its clients open files for writing
		}
		if count == 1 {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1 CAPSTAN_SIM_CLASS=%s: %v", seed, o.Class, err)
		}
		taken += o.Result.Snapshots
	}
	t.Logf("%d snapshots", taken)
	if uint64(taken) < count {
		t.Error("too few snapshots were taken")
	}
}

func TestSeededSnapshotBugsAreCaught(t *testing.T) {
	for rule, bug := range map[string]mds.Fault{"SN1": mds.FaultSnapUnstored, "SN2": mds.FaultSnapUnmarked,
		"SN3": mds.FaultSnapTableUnread, "SN4": mds.FaultSnapPurged, "SN5": mds.FaultSnapMovedOut,
		"SN6": mds.FaultSnapWritersGoOn, "SN7": mds.FaultSnapUntrimmed, "SN8": mds.FaultSnapNeverThaws,
		"SN9": mds.FaultSnapStatsLag} {
		t.Run(rule, func(t *testing.T) {
			for seed := range uint64(200) {
				o := Options{Seed: seed, Snapshots: true, Faults: bug, Walk: rule == "SN8"}
				if rule == "SN6" {
					o.Class = regionsClass.name
				}
				if err := Run(o); err != nil {
					t.Logf("seed %d: %.150v", seed, err)
					return
				}
			}
			t.Error("no seed notices the bug")
		})
	}
}
