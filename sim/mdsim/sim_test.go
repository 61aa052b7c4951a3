package mdsim

import (
	"errors"
	"fmt"
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// number reads an environment variable.
func number(t *testing.T, name string, def uint64) uint64 {
	s := os.Getenv(name)
	if s == "" {
		return def
	}
	v, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatalf("%s: %v", name, err)
	}
	return v
}

// TestRanksKeepTheirPromises is the point of the package. With one seed and -v it prints the run.
// CAPSTAN_SIM_SEEDS plays so many, from CAPSTAN_SEED on; CAPSTAN_SIM_CLASS leaves one class of them.
func TestRanksKeepTheirPromises(t *testing.T) {
	from, n := seeds.First(t), number(t, "CAPSTAN_SIM_SEEDS", uint64(6*len(classes)))
	begin, sum := time.Now(), map[string]*Result{}
	failed := 0
	for s := from; s < from+n; s++ {
		var r Result
		o := Options{Seed: s, Result: &r, Class: os.Getenv("CAPSTAN_SIM_CLASS"), Walk: os.Getenv("CAPSTAN_SIM_WALK") != ""}
		if n == 1 && testing.Verbose() {
			o.Verbose = func(f string, a ...any) { fmt.Printf(f+"\n", a...) }
		}
		if err := Run(o); err != nil {
			t.Errorf("seed %d: %v\nrepeat: CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1 go test -v -run TestRanksKeepTheirPromises ./sim/mdsim", s, err, s)
			if failed++; failed == 5 {
				break
			}
		}
		if sum[r.Class] == nil {
			sum[r.Class] = &Result{}
		}
		sum[r.Class].add(&r)
	}
	t.Logf("seeds %d to %d in %v", from, from+n-1, time.Since(begin).Round(time.Millisecond))
	for _, c := range append(classes, delegatedClass) {
		if r := sum[c.name]; r != nil {
			t.Logf("%-8s %v", c.name, r)
		}
	}
}

// A seed is a run, whatever the order of maps: else a failure could not be repeated.
func TestASeedIsARun(t *testing.T) {
	for s := range uint64(len(classes)) {
		var a, b Result
		if err := errors.Join(Run(Options{Seed: s, Result: &a}), Run(Options{Seed: s, Result: &b})); err != nil || a != b {
			t.Errorf("seed %d: %+v, then %+v: %v", s, a, b, err)
		}
	}
}

func (r *Result) add(o *Result) {
	r.Runs += o.Runs
	r.Ops += o.Ops
	r.Asked += o.Asked
	r.Cached += o.Cached
	r.Async += o.Async
	r.Steps += o.Steps
	r.Lives += o.Lives
	r.Warm += o.Warm
	r.Deaths += o.Deaths
	r.Deposed += o.Deposed
	r.Stopped += o.Stopped
	r.Pins += o.Pins
	r.Moves += o.Moves
	r.Parts += o.Parts
	r.Pieces += o.Pieces
	r.Locks += o.Locks
	r.Redirects += o.Redirects
	r.XDEV += o.XDEV
	r.Words += o.Words
	r.Evicted += o.Evicted
	r.Unjudged += o.Unjudged
	r.Sums += o.Sums
	r.SumsJudged += o.SumsJudged
	r.Virtual += o.Virtual
}

func (r *Result) String() string {
	return fmt.Sprintf("%3d runs of %4.1f s: %5d things done, %5d requests, %5d answers from caches, %d asynchronous, %d steps, %3d lives of ranks (%d warm), %3d deaths, %d deposed, %d stopped, %3d hand-overs by pins, %d wished for, %d in pieces, %d parts of directories found, %d file locks, %d redirects, %d EXDEV, %d words between ranks, %d reads of sums of which %d are judged, %d evictions, %d without a verdict",
		r.Runs, float64(r.Virtual)/1e9/float64(r.Runs), r.Ops, r.Asked, r.Cached, r.Async, r.Steps, r.Lives, r.Warm, r.Deaths, r.Deposed, r.Stopped, r.Pins, r.Moves, r.Pieces, r.Parts, r.Locks, r.Redirects, r.XDEV, r.Words, r.Sums, r.SumsJudged, r.Evicted, r.Unjudged)
}
