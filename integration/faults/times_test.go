package faults

import (
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// row is a fault whose pause is measured.
type row struct {
	id     string // its number, and a letter for a variant
	fault  string
	target string
	round  func(*bench) time.Duration
	large  bool // runs only if ROWS names it exactly; these rows share a cluster with many files

	osdDisks int // as in site.Options
}

func (r row) selected(ids []string) bool {
	return slices.Contains(ids, r.id) || !r.large && (len(ids) == 0 || slices.Contains(ids, r.id[:1]))
}

// bench is a healthy cluster in round n of a row.
type bench struct {
	*cluster
	n int
}

// TestFaultTimes is a benchmark: it fails on errors and lost data, never on a time.
func TestFaultTimes(t *testing.T) {
	onRequest(t, "fault-times")
	rounds, ids := site.Number(t, "N", 10), strings.Fields(strings.ReplaceAll(os.Getenv("ROWS"), ",", " "))
	for _, id := range ids {
		if !slices.ContainsFunc(rows, func(r row) bool { return r.selected([]string{id}) }) {
			t.Fatalf("ROWS: there is no row %q", id)
		}
	}
	lines := make([]string, len(rows))
	t.Cleanup(func() {
		fmt.Printf("\n| row | fault | median of %d | worst | target |\n|---|---|---|---|---|\n%s\n", rounds, strings.Join(lines, ""))
	})
	run := func(c *cluster, i int) {
		r := rows[i]
		lines[i] = fmt.Sprintf("| %s | %s | failed | | %s |\n", r.id, r.fault, r.target)
		times := measure(c, r, rounds)
		median := (times[(rounds-1)/2] + times[rounds/2]) / 2
		lines[i] = fmt.Sprintf("| %s | %s | %.2f s | %.2f s | %s |\n", r.id, r.fault, median.Seconds(), times[rounds-1].Seconds(), r.target)
	}
	limit := time.Duration(20+3*rounds) * time.Minute
	var large []int
	for i, r := range rows {
		switch {
		case !r.selected(ids):
		case r.large:
			large = append(large, i)
		default:
			t.Run(r.id, func(t *testing.T) {
				t.Parallel()
				run(newCluster(t, "", site.Options{Limit: limit, Disks: r.osdDisks > 0, OSDDisks: r.osdDisks}), i)
			})
		}
	}
	if len(large) > 0 {
		t.Run("large", func(t *testing.T) {
			c := newCluster(t, "", site.Options{Settings: `mds_cache_memory = "4GiB"`, Limit: limit})
			c.createFiles()
			for _, i := range large {
				run(c, i)
			}
		})
	}
}

func measure(c *cluster, r row, rounds int) (times []time.Duration) {
	for n := range rounds {
		c.AwaitHealthy()
		took := r.round(&bench{c, n})
		c.t.Logf("%s round %d: %.2f s", time.Now().Format("15:04:05.000"), n+1, took.Seconds())
		times = append(times, took)
	}
	slices.Sort(times)
	return times
}

// upToTwice draws a duration between least and twice that, another one in each round.
func (b *bench) upToTwice(least time.Duration) time.Duration {
	rng := rand.New(rand.NewPCG(seeds.First(b.t), uint64(b.n)))
	return least + time.Duration(rng.Int64N(int64(least)))
}

// probedFiles is enough to have objects on every primary.
const probedFiles = 12

// probe starts applications that need the rank, writes to every OSD and reads from them.
func (b *bench) probe(c *client) *workload {
	dir := fmt.Sprint("probe", time.Now().UnixNano())
	must(b.t, c.mkdir(dir))
	block := make([]byte, 64<<10)
	var files []file
	for i := range 2 * probedFiles {
		f, err := c.open(fmt.Sprintf("%s/%d", dir, i), creating|unix.O_DIRECT)
		must(b.t, err)
		must(b.t, f.writeSynced(0, block))
		files = append(files, f)
	}
	w := newWorkload(b.t, uint64(b.n), 20*time.Millisecond)
	n := 0
	w.add("mkdir", c, func(*rand.Rand) error {
		if n++; n == 1 {
			return c.mkdir(dir + "/d1")
		}
		if err := c.rename(fmt.Sprint(dir, "/d", n-1), fmt.Sprint(dir, "/d", n)); err != nil {
			return err
		}
		return c.syncDir(dir)
	})
	w.add("write", c, func(rng *rand.Rand) error { return files[rng.IntN(probedFiles)].writeSynced(0, block[:4096]) })
	w.add("read", c, func(rng *rand.Rand) error {
		_, err := files[probedFiles+rng.IntN(probedFiles)].readAt(0, 4096)
		return err
	})
	w.awaitProgress()
	// Faults should not keep step with the daemons' periodic messages.
	time.Sleep(b.upToTwice(time.Second))
	w.longestStep()
	return w
}

// settle waits until the probes have run for a while without a pause.
func (w *workload) settle() {
	for calm := 0; calm < 10; calm++ {
		began := time.Now()
		w.awaitProgress()
		if time.Since(began) > 500*time.Millisecond {
			calm = 0
		}
	}
}

// longestPause returns the longest step of the probes from a fault until its repair is complete.
func (b *bench) longestPause(inject func() (repair func())) time.Duration {
	w := b.probe(b.clients[0])
	repair := inject()
	w.settle()
	if repair != nil {
		repair()
	}
	b.AwaitHealthy()
	w.settle()
	w.stop()
	return w.longestStep()
}
