package mdsim

import (
	"crypto/sha256"
	"fmt"
	"io"
	"os"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/mds"
)

// digest runs a seed and hashes its trace, which it also writes to out.
func digest(o Options, out io.Writer) (string, error) {
	h := sha256.New()
	o.Trace = io.MultiWriter(h, out)
	err := Run(o)
	return fmt.Sprintf("%x", h.Sum(nil)[:12]), err
}

// TestPrintDigests is `make sim-digests`.
func TestPrintDigests(t *testing.T) {
	from, n := seeds.First(t), number(t, "CAPSTAN_SIM_DIGESTS", 0)
	if n == 0 {
		t.Skip("run by make sim-digests")
	}
	out := io.Discard
	if os.Getenv("CAPSTAN_SIM_TRACE") != "" {
		out = os.Stdout
	}
	for seed := from; seed < from+n; seed++ {
		var r Result
		sum, err := digest(Options{Seed: seed, Result: &r}, out)
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
		fmt.Printf("seed %d %s %s\n", seed, r.Class, sum)
	}
}

// Without a deposed rank, a missing barrier changes one field of the object operations only.
func TestDigestRepeatsAndShowsAChangedEffect(t *testing.T) {
	var sums [3]string
	for i, faults := range []mds.Fault{0, 0, mds.FaultNoBarrier} {
		var err error
		if sums[i], err = digest(Options{Seed: 1, Class: "crash", Faults: faults}, io.Discard); err != nil {
			t.Fatal(err)
		}
	}
	if sums[0] != sums[1] || sums[0] == sums[2] {
		t.Errorf("digests %v: want only the last to differ", sums)
	}
}
