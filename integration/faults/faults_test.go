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
	only := os.Getenv("FAULTS")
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
	for job := range jobs {
		seed, cycles := first+uint64(job), (cycles+job)/jobs
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("to repeat: make faults SEED=%d CYCLES=%d MOUNT=%s FAULTS='%s'", seed, cycles, site.ChosenMountKind(t, seed), only)
			runCycles(t, seed, cycles, slices.Clone(kinds), replicated)
		})
	}
	t.Run("encrypted", func(t *testing.T) {
		t.Parallel()
		others := slices.DeleteFunc(slices.Clone(kinds), func(f site.Fault) bool { return strings.HasPrefix(f.Name, "sick-") })
		if len(others) == 0 {
			t.Skip("FAULTS matches only sicknesses")
		}
		runEncrypted(t, first, others)
	})
	// It runs before the others. Its data pool encodes whatever rests.
	t.Run("coded", func(t *testing.T) {
		coded := site.Number(t, "CODED_CYCLES", 3)
		t.Logf("to repeat: make faults SEED=%d CODED_CYCLES=%d MOUNT=%s FAULTS='%s'", first, coded, site.ChosenMountKind(t, first), only)
		runCycles(t, first, coded, slices.Clone(kinds), encoded)
	})
	t.Run("compressed", func(t *testing.T) {
		cycles := site.Number(t, "COMPRESSED_CYCLES", 3)
		t.Logf("to repeat: make faults SEED=%d COMPRESSED_CYCLES=%d MOUNT=%s FAULTS='%s'", first, cycles, site.ChosenMountKind(t, first), only)
		runCycles(t, first, cycles, slices.Clone(kinds), []atRest{compressedCopies, compressedShards}[first/2%2])
	})
}

// atRest is how the data pool stores what rests.
type atRest struct {
	encodes, compresses bool
}

var (
	replicated       = atRest{}
	encoded          = atRest{encodes: true}
	compressedCopies = atRest{compresses: true}
	compressedShards = atRest{encodes: true, compresses: true}
)

// expiryCycles is the shortest run that, with every fifth seed, spends five minutes on absence.Expiry.
const expiryCycles = 30

func runCycles(t *testing.T, seed uint64, cycles int, kinds []site.Fault, pool atRest) {
	settings := "mds_balance_min_load = 1\n" + absence.Settings // two ranks then place directories and serve replicas
	mounts := site.ChosenMountKind(t, seed)
	cl := newCluster(t, mounts.Flags(), site.Options{Disks: true, Weak: true, OSDDisks: 2, Ranks: 1 + int(seed%2), Settings: settings,
		Limit: time.Duration(20+2*cycles) * time.Minute, Mounts: mounts})
	defer cl.ExplainFailure()
	if pool != replicated {
		cl.Admin.Must("capstan config set ec_after 1ms")
		defer func() { t.Log(cl.Admin.Must("capstan df")) }()
	}
	if pool.encodes {
		cl.Admin.Must("capstan pool set data ec 2+1")
	}
	c, verifyResting := cycle{startCheckers(cl, seed), rand.New(rand.NewPCG(seed, 0))}, func() {}
	if pool.compresses {
		cl.Admin.Must("capstan pool set data compress on")
		verifyResting = c.addRestingFiles()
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
