package osdsim

import (
	"strings"
	"sync/atomic"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/osd"
)

// compressedOptions is the run of a seed with a compressed pool. In every other one, the compressor
// and the network corrupt frames.
func compressedOptions(seed uint64) Options {
	o := codedOptions(seed)
	o.Compress = true
	if seed%2 == 1 {
		o.Faults = osd.FaultCorruptFrames
	}
	return o
}

// CAPSTAN_SIM_COMPRESSED plays so many seeds, from CAPSTAN_SEED on. With 1 and -v it prints the run.
func TestCompressedPoolKeepsItsInvariants(t *testing.T) {
	def := uint64(4 * len(classes))
	if raceEnabled {
		def = 4
	}
	from, n := seeds.First(t), number(t, "CAPSTAN_SIM_COMPRESSED", def)
	var encoded, compressed, tried, directReads atomic.Int64
	t.Run("seeds", func(t *testing.T) {
		for part := range uint64(4) {
			t.Run("", func(t *testing.T) {
				t.Parallel()
				for seed := from + part; seed < from+n; seed += 4 {
					o := compressedOptions(seed)
					o.Result = new(Result)
					if n == 1 && testing.Verbose() {
						o.Verbose = t.Logf
					}
					if err := Run(o); err != nil {
						t.Errorf("seed %d: %v", seed, err)
					}
					encoded.Add(int64(o.Result.Encoded))
					compressed.Add(int64(o.Result.Compressed))
					tried.Add(int64(o.Result.Tried))
					directReads.Add(int64(o.Result.DirectFrames))
				}
			})
		}
	})
	t.Logf("%d seeds: %d of %d generations compressed, %d objects left replicated, %d direct reads of frames",
		n, compressed.Load(), encoded.Load(), tried.Load(), directReads.Load())
	if n >= def && !raceEnabled && min(compressed.Load(), encoded.Load()-compressed.Load(), tried.Load(), directReads.Load()) == 0 {
		t.Error("the runs did not reach all of these")
	}
}

func TestSeededCompressionFaultsAreCaught(t *testing.T) {
	for _, c := range []struct {
		name      string
		fault     osd.Fault
		invariant string
	}{
		{"stored without being expanded", osd.FaultCorruptFrames | osd.FaultFramesUnverified, "CP1"},
		{"a corrupt frame is served", osd.FaultCorruptFrames | osd.FaultFramesUnchecked, "EC5"}, // CP2
		{"stored at a loss", osd.FaultCompressAtALoss, "CP4"},
		{"tried again", osd.FaultAttemptsForgotten, "CP5"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			for seed := uint64(1); seed < 100; seed++ {
				o := compressedOptions(seed)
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
