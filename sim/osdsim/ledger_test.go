package osdsim

import (
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
)

// CAPSTAN_SIM_LEDGER sets the number of seeds. With one and -v, the run is printed.
func TestOnlyAFaultTakesTheLastCopy(t *testing.T) {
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

// CAPSTAN_SIM_ROWS sets the number of seeds. With one and -v, the run is printed.
func TestOnlyAFaultTakesARowOfShards(t *testing.T) {
	runs := uint64(len(classes))
	if raceEnabled {
		runs = 2
	}
	runs = number(t, "CAPSTAN_SIM_ROWS", runs)
	from := seeds.First(t)
	rotted, lost := 0, 0
	for seed := from; seed < from+runs; seed++ {
		var r Result
		o := Options{Seed: seed, Code: true, Rows: true, Result: &r}
		if runs == 1 && testing.Verbose() {
			o.Verbose = t.Logf
		}
		if err := Run(o); err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		rotted += r.RotRows
		lost += r.LostRows
	}
	t.Logf("%d blocks of shards have rotted, and %d data blocks were lost", rotted, lost)
}

func TestTheLedgerCatchesSeededBugs(t *testing.T) {
	for name, o := range map[string]Options{
		"a write outdates the last good copy":   {Ledger: true, Class: "return", Faults: osd.FaultRepairByVersion},
		"an overwritten piece comes back":       {Ledger: true, Class: "return", Seed: 85, Faults: osd.FaultHistoryIgnored},
		"a snapshot loses what it cannot copy":  {Ledger: true, Class: "small", Seed: 290, Faults: osd.FaultNoSources},
		"old copies go before the new are read": {Ledger: true, Class: "moves", Faults: osd.FaultNoReadBack},
		"a changed key is not repaired":         {Ledger: true, Class: "small", Seed: 13, Faults: osd.FaultKeysTrusted},
		"a bad block costs a whole shard":       {Code: true, Rows: true, Class: "small", Faults: osd.FaultShardsFailWhole},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			mustCatch(t, o)
		})
	}
}
