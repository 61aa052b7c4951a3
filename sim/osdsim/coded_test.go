package osdsim

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
)

// codedOptions is the run of a seed with an erasure-coded pool. The seed also chooses the class.
func codedOptions(seed uint64) Options { return Options{Seed: seed, Code: true, Drain: seed%7 == 0} }

// CAPSTAN_SIM_CODED plays so many seeds, from CAPSTAN_SEED on. With 1 and -v it prints the run.
func TestCodedPoolKeepsItsInvariants(t *testing.T) {
	def := uint64(8 * len(classes))
	if raceEnabled {
		def = 6
	}
	from, n := seeds.First(t), number(t, "CAPSTAN_SIM_CODED", def)
	var encoded, rebuilt, directWrites, directReads atomic.Int64
	t.Run("seeds", func(t *testing.T) {
		for part := range uint64(4) {
			t.Run("", func(t *testing.T) {
				t.Parallel()
				for seed := from + part; seed < from+n; seed += 4 {
					o := codedOptions(seed)
					o.Result = new(Result)
					if n == 1 && testing.Verbose() {
						o.Verbose = t.Logf
					}
					if err := Run(o); err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
					encoded.Add(int64(o.Result.Encoded))
					directWrites.Add(int64(o.Result.DirectWrites))
					directReads.Add(int64(o.Result.DirectReads))
					rebuilt.Add(int64(o.Result.Rebuilt))
				}
			})
		}
	})
	t.Logf("%d seeds: %d generations, %d shards moved or rebuilt", n, encoded.Load(), rebuilt.Load())
	t.Logf("%d direct writes, %d direct reads", directWrites.Load(), directReads.Load())
	if n >= def && (directWrites.Load() == 0 || directReads.Load() == 0) {
		t.Error("the runs did not reach the direct paths")
	}
	if n >= def && (encoded.Load() == 0 || rebuilt.Load() == 0) {
		t.Error("the runs did not reach encoding and rebuilding")
	}
}

func TestSeededCodingFaultsAreCaught(t *testing.T) {
	for _, c := range []struct {
		name      string
		fault     osd.Fault
		invariant string
		seed      uint64 // where the search begins
	}{
		{"rebuilt with other bytes", osd.FaultRebuildOtherBytes, "EC1", 1},
		{"acknowledged before it is durable", osd.FaultShardAckEarly, "EC2", 1},
		{"blocks freed although written", osd.FaultEncodeStale, "EC3", 13},
		{"deleted before the commit", osd.FaultDeleteUncommitted, "EC4", 1},
		{"swept while being placed", osd.FaultSweepInFlight, "EC4", 1},
		{"rest of a block not fetched", osd.FaultPartialBlockUnread, "EC5", 1},
		{"parity not used", osd.FaultNoDecoding, "EC6", 1},
		{"moved onto another shard's holder", osd.FaultMoveToAnyHolder, "EC7", 1},
		{"direct write logged without parity", osd.FaultDirectWithoutParity, "EC2", 1},
		{"direct write swept", osd.FaultSweepDirect, "EC4", 1},
		{"direct read of overwritten blocks", osd.FaultLocateOverwritten, "EC9", 13},
		{"not rebuilt", osd.FaultNoRebuild, "EC8", 1},
		{"not swept", osd.FaultNoShardSweep, "EC8", 1},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for seed := c.seed; seed < c.seed+300; seed++ {
				o := codedOptions(seed)
				o.Faults = c.fault
				if err := Run(o); err != nil && strings.Contains(err.Error(), c.invariant+":") {
					t.Logf("caught by seed %d: %.200v", seed, err)
					return
				}
			}
			t.Errorf("no run broke %s", c.invariant)
		})
	}
}

// Walks and sweeps go on beyond their first batch.
func TestACodedPoolOfManyObjects(t *testing.T) {
	if raceEnabled {
		t.Skip("too slow, and it has one thread")
	}
	const objects = 600
	var r Result
	const seed = 1 // other seeds may switch encoding off before it gets that far
	if err := Run(Options{Seed: seed, Class: "moves", Code: true, Drain: true, Filler: objects, Result: &r}); err != nil {
		t.Fatal(err)
	}
	if r.Encoded < objects {
		t.Errorf("%d of %d objects were encoded", r.Encoded, objects)
	}
}
