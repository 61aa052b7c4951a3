package osdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
)

// CAPSTAN_SIM_LEDGER sets the number of seeds. With one and -v, the run is printed.
func TestOnlyAFaultTakesTheLastCopyOfABlock(t *testing.T) {
	runs := uint64(4 * len(classes))
	if raceEnabled {
		runs = 4
	}
	runs = number(t, "CAPSTAN_SIM_LEDGER", runs)
	from := seeds.First(t)
	for seed := from; seed < from+runs; seed++ {
		o := Options{Seed: seed, Ledger: true}
		if runs == 1 && testing.Verbose() {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
}

func TestTheLedgerCatchesSeededBugs(t *testing.T) {
	mustCatch(t, Options{Ledger: true, Class: "return", Faults: osd.FaultRepairByVersion})
	mustCatch(t, Options{Ledger: true, Class: "moves", Faults: osd.FaultNoReadBack})
}
