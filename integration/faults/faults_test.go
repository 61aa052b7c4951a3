package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/absence"
	"github.com/capstan-fs/capstan/integration/internal/logged"
	"github.com/capstan-fs/capstan/integration/internal/requeue"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// cycle is one fault and its repair.
type cycle struct {
	*checkers
	rng *rand.Rand
}

func (c cycle) injector() site.Injector {
	return site.Injector{Cluster: c.cluster.Cluster, Rand: c.rng, Warn: c.expect, AwaitProgress: c.awaitProgress}
}

// expect excuses the errors that a fault may cause.
func (c cycle) expect(harm site.Harm) {
	c.allow(func(on *client, err error) bool {
		gaveUp := harm.Victim != nil && errors.Is(err, errSnapshotGaveUp)
		return on.Client == harm.Victim || gaveUp || harm.Full && errors.Is(err, syscall.ENOSPC)
	})
}

func (c cycle) allow(excuse func(*client, error) bool) { c.locked(func() { c.excuse = excuse }) }

func (c cycle) run(n int, f site.Fault) {
	began := time.Now()
	hurry := c.easeOffAfter(3 * time.Second)
	victim, repair := f.Inject(c.injector())
	lasts := c.injector().Duration(true)
	what := fmt.Sprintf("%s cycle %d: %s (%s)", began.Format("15:04:05.000"), n, f.Name, victim)
	if repair == nil {
		c.t.Log(what)
		hurry()
	} else {
		c.t.Logf("%s for %.1f s", what, lasts.Seconds())
		time.Sleep(lasts)
		hurry()
		repair()
	}
	c.cluster.remountDead()
	c.awaitProgress()
	// The next fault usually meets a cluster that is still recovering.
	if c.rng.IntN(8) == 0 || f.Name == "full-disk" {
		hurry := c.easeOffAfter(3 * time.Second)
		c.cluster.AwaitHealthy()
		hurry()
	}
	for _, on := range c.cluster.clients {
		testkit.Await(c.t, "the acceptance of losses", on.AcceptLosses)
	}
	c.awaitProgress()
	c.allow(nil)
	c.checkHistories()
}

// TestFaults injects each kind of site.Fault in turn, in an order and with victims that the seed decides.
func TestFaults(t *testing.T) {
	onRequest(t, "faults")
	if strings.HasPrefix(os.Getenv("FAULTS"), "return-") {
		t.Skip("those kinds are in TestReturns")
	}
	kinds := absence.Chosen(t, site.Sicknesses, slices.Concat(requeue.Faults, logged.Faults, site.Strains(t))...)
	t.Run("why", func(t *testing.T) {
		t.Parallel()
		checkWhy(t, seeds.First(t), site.Chosen(t, site.Faults...))
	})
	t.Run("snapshots", func(t *testing.T) {
		t.Parallel()
		checkSnapshotRules(t)
	})
	first, cycles := seeds.First(t), site.Number(t, "CYCLES", len(kinds))
	jobs := min(site.Number(t, "JOBS", 1), cycles)
	named := site.NamedPools(t)
	pools := named
	if named == nil {
		pools = []site.Pool{site.Replicas}
	}
	for _, pool := range pools {
		for job := range jobs {
			seed, cycles := first+uint64(job), (cycles+job)/jobs
			t.Run(fmt.Sprint("seed=", seed, "-", pool), func(t *testing.T) {
				t.Parallel()
				runCycles(t, seed, cycles, slices.Clone(kinds), pool)
			})
		}
	}
	t.Run("encrypted", func(t *testing.T) {
		t.Parallel()
		others := slices.DeleteFunc(slices.Clone(kinds), func(f site.Fault) bool { return strings.HasPrefix(f.Name, "sick-") })
		if len(others) == 0 {
			t.Skip("FAULTS matches only sicknesses")
		}
		runEncrypted(t, first, others)
	})
	if named != nil {
		return
	}
	for _, pool := range site.Pools { // these run before the others
		name, count := "coded-"+pool.Name, "CODED_CYCLES"
		if pool.Compresses {
			name, count = pool.Name, "COMPRESSED_CYCLES"
		}
		if pool.HasShards() {
			t.Run(name, func(t *testing.T) { runCycles(t, first, site.Number(t, count, 3), slices.Clone(kinds), pool) })
		}
	}
}

// expiryCycles is the shortest run that, with every fifth seed, spends five minutes on absence.Expiry.
const expiryCycles = 30

func runCycles(t *testing.T, seed uint64, cycles int, kinds []site.Fault, pool site.Pool) {
	settings := "mds_balance_min_load = 1\n" + absence.Settings // two ranks then place directories and serve replicas
	mounts := site.ChosenMountKind(t, seed)
	t.Logf("to repeat: make faults RUN=seed SEED=%d CYCLES=%d POOL=%s MOUNT=%s FAULTS='%s'", seed, cycles, pool, mounts, os.Getenv("FAULTS"))
	cl := newCluster(t, mounts.Flags(), site.Options{Disks: true, Weak: true, OSDDisks: 2, Ranks: 1 + int(seed%2), Settings: settings,
		Limit: time.Duration(20+2*cycles) * time.Minute, Mounts: mounts})
	defer cl.ExplainFailure()
	cl.UsePool(pool)
	if pool.HasShards() {
		defer func() { t.Log(cl.Admin.Must("capstan df")) }()
	}
	c, verifyResting := cycle{startCheckers(cl, seed), rand.New(rand.NewPCG(seed, 0))}, func() {}
	if pool.HasShards() {
		verifyResting = c.addRestingFiles(pool)
	}
	for n := range cycles {
		if n%len(kinds) == 0 {
			c.rng.Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })
		}
		c.run(n+1, kinds[n%len(kinds)])
	}
	if cycles >= expiryCycles && seed%5 == 0 {
		c.run(cycles+1, absence.Expiry)
	}
	c.finish()
	verifyResting()
	t.Logf("power cuts have dropped %d unflushed sectors", cl.DroppedSectors)
}
