package churn

import (
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/absence"
	"github.com/capstan-fs/capstan/integration/internal/logged"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

// faultsPerRun is how many of the single faults one seed injects.
const faultsPerRun = 3

// run tests one seed, and returns the names of the known failures that it met. The seed decides the
// faults and the workers' choices, but not how they interleave.
func run(t *testing.T, seed uint64) []string {
	w := newWorld(t, site.Encrypts(seed), compresses(t, seed))
	defer func() {
		t.Logf("operations: %v", &w.operations)
		t.Logf("refused calls: %v", &w.refused)
		t.Logf("known failures met: %v", &w.met)
	}()
	defer w.cluster.ExplainFailure()
	d := &director{world: w, rng: rand.New(rand.NewPCG(seed, 0)), crew: startCrew(w, seed)}
	if followsChanges(seed) {
		d.startWatcher()
	}
	d.crew.awaitOperations(12)

	faults := d.drawFaults(seed)
	events := append(slices.Clone(faults),
		site.Fault{Name: "takeover", Inject: d.takeOver},
		site.Fault{Name: "full-cluster", Inject: d.fillCluster})
	if site.Encrypts(seed) {
		events = append(events, site.Rotation)
	}
	if w.compressed {
		events = append(events, site.Fault{Name: "compress-off", Inject: d.expandPools})
	}
	shuffle(d.rng, events)
	for _, f := range events {
		isFault := slices.ContainsFunc(faults, func(drawn site.Fault) bool { return drawn.Name == f.Name })
		d.inject(f, isFault && d.held < holdBudget)
		d.checkWatcher()
	}
	d.crew.stop()
	w.squashed.Settle()
	w.squashed.Unmount()
	w.squashed = nil

	d.logf("checking everything")
	if w.compressed {
		d.checkCompressed()
	}
	d.checkEverything()
	d.stopWatcher()
	d.logSpread()
	d.logf("destroying two disks")
	d.disaster()
	d.logf("done")
	return w.met.names()
}

// director runs on the test's goroutine. It injects the faults while the workers go on.
type director struct {
	*world
	rng  *rand.Rand
	crew *crew
	held time.Duration // the sum of the faults' durations

	watcher *watcher // or nil
}

// drawFaults returns single faults, a pair, an absence and a crash under logged programs, or else those
// that $FAULTS names. With every other seed, one of the single faults is a sick server.
func (d *director) drawFaults(seed uint64) []site.Fault {
	if os.Getenv("FAULTS") != "" {
		return absence.Chosen(d.t, site.NetworkSicknesses, logged.Crashes...)
	}
	kinds := slices.Clone(site.Faults)
	shuffle(d.rng, kinds)
	away := pick(d.rng, absence.Faults...)
	if seed%100 == 0 {
		away = absence.Expiry
	}
	if seed%2 == 0 {
		kinds[0] = pick(d.rng, site.SickFaults(site.NetworkSicknesses)...)
	}
	return append(kinds[:faultsPerRun], site.Pair, away, pick(d.rng, logged.Crashes...))
}

func (d *director) logf(format string, args ...any) {
	d.t.Helper()
	d.t.Logf(time.Now().Format("15:04:05.000 ")+format, args...)
}

// checkEverything compares all homes on all mounts, and all snapshots, with the model.
func (d *director) checkEverything() {
	d.cluster.AwaitHealthy()
	d.restorePools()
	d.checkEvictions()
	for _, wk := range d.crew.workers {
		for _, mount := range d.cluster.Clients {
			d.must(wk.newTurn("last check", mount).checkHome(mount, finding{rule: sameTree}))
		}
		t := wk.newTurn("last check", pick(d.rng, d.cluster.Clients...))
		for _, s := range wk.home.snapshots {
			d.must(t.checkSnapshot(s))
		}
	}
	d.cluster.Admin.Must("capstan fsck")
}

func pick[T any](rng *rand.Rand, among ...T) T { return among[rng.IntN(len(among))] }

func shuffle[T any](rng *rand.Rand, s []T) {
	rng.Shuffle(len(s), func(i, j int) { s[i], s[j] = s[j], s[i] })
}
