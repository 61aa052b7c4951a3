package osdsim

import (
	"fmt"
	"maps"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// maxFailures is how many seeds may fail before the others are not played any more.
const maxFailures = 20

// game is many seeds, played on all cores.
type game struct {
	mu       sync.Mutex
	from, n  uint64
	next     uint64
	sum      map[string]*Result // by class
	failures map[uint64]error
	begun    time.Time
	told     time.Time
}

// lateEvery is how many seeds share one run with an older disk and a ledger, which costs as much as several.
// It has no factor in common with the numbers of classes and of kinds of pools.
const lateEvery = 23

// seedOptions is the run of a seed in make sim.
func seedOptions(seed uint64, class string) Options {
	o := Options{Seed: seed, Queues: seed%3 == 0}
	if seed%lateEvery == 0 {
		o = lateOptions(seed, poolKinds[seed%uint64(len(poolKinds))])
	}
	o.Class = class
	return o
}

// play plays n seeds from from on, all of one class where one is named. Each is a world of its own: who
// plays it changes nothing.
func play(t *testing.T, from, n uint64, class string) *game {
	g := &game{from: from, n: n, next: from, sum: map[string]*Result{}, failures: map[uint64]error{}, begun: time.Now(), told: time.Now()}
	var wg sync.WaitGroup
	for range runtime.GOMAXPROCS(0) {
		wg.Go(func() {
			for {
				s, ok := g.draw(t)
				if !ok {
					return
				}
				var r Result
				o := seedOptions(s, class)
				o.Result = &r
				g.note(t, s, &r, Run(o))
			}
		})
	}
	wg.Wait()
	return g
}

func (g *game) draw(t *testing.T) (uint64, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.next == g.from+g.n || len(g.failures) >= maxFailures {
		return 0, false
	}
	if time.Since(g.told) > time.Minute {
		g.told = time.Now()
		t.Logf("%d of %d seeds after %v, %d failures", g.next-g.from, g.n, time.Since(g.begun).Round(time.Second), len(g.failures))
	}
	g.next++
	return g.next - 1, true
}

func (g *game) note(t *testing.T, s uint64, r *Result, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.sum[r.Class] == nil {
		g.sum[r.Class] = &Result{}
	}
	g.sum[r.Class].add(r)
	if err != nil {
		g.failures[s] = err
		t.Errorf("seed %d: %v\nrepeat: CAPSTAN_SEED=%d CAPSTAN_SIM_SEEDS=1 go test -v -run TestFaultsNeverBreakPromises ./sim/osdsim", s, err, s)
	}
}

// tell prints what the classes did and, last, the total.
func (g *game) tell(t *testing.T) {
	all := &Result{}
	for _, c := range classes {
		if r := g.sum[c.name]; r != nil {
			all.add(r)
			t.Logf("%-10s %v", c.name, r)
		}
	}
	if uint64(all.Unjudged) > 1+g.n/50 {
		t.Errorf("%d of %d runs have a history that was too long to be judged: the clients write too fast for the checker", all.Unjudged, g.n)
	}
	took := time.Since(g.begun).Seconds()
	line := fmt.Sprintf("TOTAL: %d seeds (%d to %d) of %d classes in %.0f s on %d cores, %.0f hours of clusters' time: %d failures",
		all.Runs, g.from, g.next-1, len(g.sum), took, runtime.GOMAXPROCS(0), float64(all.Virtual)/3600e9, len(g.failures))
	if len(g.failures) > 0 {
		line += ", seeds " + strings.Trim(fmt.Sprint(slices.Sorted(maps.Keys(g.failures))), "[]")
	}
	t.Log(line)
}
