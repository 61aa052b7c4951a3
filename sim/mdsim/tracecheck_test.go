package mdsim

import (
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/tracecheck"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
	"github.com/capstan-fs/capstan/mds"
)

// traceRecorder does for simulated ranks what `capstan trace` does for daemons.
type traceRecorder struct {
	t       *testing.T
	skip    int // steps of a rank before its trace begins
	steps   map[*mds.Rank]int
	names   map[*mds.Rank]string
	checker *tracecheck.Checker
	err     error
}

func (r *traceRecorder) write(line []byte, err error) {
	if err != nil {
		r.t.Fatal(err)
	}
	if r.err == nil {
		r.err = r.checker.Line(line)
	}
}

func (r *traceRecorder) beforeStep(rank *mds.Rank) {
	if r.steps[rank]++; r.steps[rank] == r.skip+1 {
		if err := rank.TraceOn(""); err != nil {
			r.t.Fatal(err)
		}
		r.names[rank] = fmt.Sprint("mds.", len(r.names))
		r.write(json.Marshal(tracecheck.Begin{Kind: "begin", Version: rank.TraceRead(0).Version, Daemon: r.names[rank]}))
	}
	type line struct {
		mds.TraceEvent
		Daemon string `json:"daemon"`
	}
	for _, ev := range rank.TraceRead(math.MaxInt).Events {
		r.write(json.Marshal(line{ev, r.names[rank]}))
	}
}

// checkTrace runs a simulation and checks its trace. With an odd seed the trace begins late.
func checkTrace(t *testing.T, o Options) (tracecheck.Summary, error) {
	r := &traceRecorder{t: t, steps: map[*mds.Rank]int{}, names: map[*mds.Rank]string{}, checker: tracecheck.New()}
	r.skip = int(o.Seed % 2 * (o.Seed * 37 % 400))
	o.BeforeStep = r.beforeStep
	if err := Run(o); err != nil && o.Faults == 0 {
		t.Errorf("seed %d: %v", o.Seed, err)
	}
	return r.checker.Summary, r.err
}

// The runs cover what storms rarely reach: evictions, recovery, and migrations at any moment.
func TestTracesAreLegal(t *testing.T) {
	from, events := seeds.First(t), 0
	for seed := from; seed < from+number(t, "CAPSTAN_SIM_TRACES", 14); seed++ {
		sum, err := checkTrace(t, Options{Seed: seed})
		events += sum.Events
		if err != nil {
			t.Errorf("seed %d: %v", seed, err)
		}
	}
	t.Logf("%d events", events)
	if events == 0 {
		t.Error("nothing was traced")
	}
}

func TestTraceShowsARevokeThatIsNotAwaited(t *testing.T) {
	_, err := checkTrace(t, Options{Seed: 2, Class: "names", Faults: mds.FaultRevokeIdle})
	if _, found := errors.AsType[*tracecheck.Illegal](err); !found {
		t.Fatalf("the check says: %v", err)
	}
	t.Log(err)
}
