package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// cycle is one fault and its repair.
type cycle struct {
	*checkers
	rng *rand.Rand
}

func (c cycle) injector() site.Injector {
	return site.Injector{Cluster: c.cluster.Cluster, Rand: c.rng, Warn: c.expect}
}

// expect excuses the errors that a fault may cause.
func (c cycle) expect(harm site.Harm) {
	c.allow(func(on *client, err error) bool {
		return on.Client == harm.Victim || harm.Full && errors.Is(err, syscall.ENOSPC)
	})
}

func (c cycle) allow(excuse func(*client, error) bool) { c.locked(func() { c.excuse = excuse }) }

func (c cycle) run(n int, f site.Fault, long bool) {
	began := time.Now()
	victim, repair := f.Inject(c.injector())
	lasts := c.injector().Duration(long)
	if repair == nil {
		lasts = 0
	}
	c.t.Logf("%s cycle %d: %s (%s) for %.1f s", began.Format("15:04:05.000"), n, f.Name, victim, lasts.Seconds())
	time.Sleep(lasts)
	if repair != nil {
		repair()
	}
	c.awaitProgress()
	// The next fault usually meets a cluster that is still recovering.
	if c.rng.IntN(8) == 0 || f.Name == "full-disk" {
		c.cluster.AwaitHealthy()
	}
	c.awaitProgress()
	c.allow(nil)
	c.checkHistories()
}

// TestFaults injects each kind of site.Fault in turn, in an order and with victims that the seed decides.
func TestFaults(t *testing.T) {
	onRequest(t, "faults")
	only, err := regexp.Compile(os.Getenv("FAULTS"))
	must(t, err)
	kinds := slices.DeleteFunc(slices.Clone(site.Faults), func(f site.Fault) bool { return !only.MatchString(f.Name) })
	if len(kinds) == 0 {
		t.Fatalf("FAULTS=%q matches no fault", only)
	}
	t.Run("why", func(t *testing.T) {
		t.Parallel()
		checkWhy(t, uint64(site.Number(t, "SEED", int(time.Now().Unix()))), kinds)
	})
	t.Run("snapshots", func(t *testing.T) {
		t.Parallel()
		checkSnapshotRules(t)
	})
	first, cycles := site.Number(t, "SEED", int(time.Now().Unix())), site.Number(t, "CYCLES", len(kinds))
	jobs := min(site.Number(t, "JOBS", 1), cycles)
	for job := range jobs {
		seed, cycles := first+job, (cycles+job)/jobs
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("to repeat: make faults SEED=%d CYCLES=%d FAULTS='%s'", seed, cycles, only)
			runCycles(t, uint64(seed), cycles, slices.Clone(kinds), replicated)
		})
	}
	t.Run("encrypted", func(t *testing.T) {
		t.Parallel()
		runEncrypted(t, uint64(first), slices.Clone(kinds))
	})
	// It runs before the others. Its data pool encodes whatever rests.
	t.Run("coded", func(t *testing.T) {
		coded := site.Number(t, "CODED_CYCLES", 3)
		t.Logf("to repeat: make faults SEED=%d CODED_CYCLES=%d FAULTS='%s'", first, coded, only)
		runCycles(t, uint64(first), coded, slices.Clone(kinds), encoded)
	})
	t.Run("compressed", func(t *testing.T) {
		cycles := site.Number(t, "COMPRESSED_CYCLES", 3)
		t.Logf("to repeat: make faults SEED=%d COMPRESSED_CYCLES=%d FAULTS='%s'", first, cycles, only)
		runCycles(t, uint64(first), cycles, slices.Clone(kinds), []atRest{compressedCopies, compressedShards}[first/2%2])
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

func runCycles(t *testing.T, seed uint64, cycles int, kinds []site.Fault, pool atRest) {
	cl := newCluster(t, "-o restart", site.Options{Disks: true, Ranks: 1 + int(seed%2), Limit: time.Duration(5+cycles) * time.Minute})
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
		c.run(n+1, kinds[n%len(kinds)], n >= len(kinds))
	}
	c.finish()
	verifyResting()
}
