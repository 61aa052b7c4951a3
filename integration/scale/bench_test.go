package scale

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
)

// bench is what a row works with at one size: an empty directory, and mounts that show it.
type bench struct {
	*site
	dir     string
	mounts  map[string]int // process ids, by the path of dir in the mount
	results []result
}

func (s *site) newBench(dir string) *bench {
	return &bench{site: s, dir: dir, mounts: map[string]int{}}
}

// mount starts a client with cold caches and returns the bench's directory in it.
func (b *bench) mount() string {
	point := b.cluster.Mount()
	pid, dir := b.mountPID(point), filepath.Join(point, b.dir)
	must(b.t, os.MkdirAll(dir, 0o755))
	b.mounts[dir], b.pids[pid] = pid, mountRole
	return dir
}

// unmount takes what mount returned.
func (b *bench) unmount(dir string) {
	b.cluster.Unmount(filepath.Dir(dir))
	delete(b.pids, b.mounts[dir])
	delete(b.mounts, dir)
}

func (b *bench) unmountAll() {
	for dir := range b.mounts {
		b.unmount(dir)
	}
}

// sync makes the mounts send what they have buffered or completed under a delegation.
func (b *bench) sync() error {
	for dir := range b.mounts {
		if _, err := localmount.Sync(b.t.Context(), filepath.Dir(dir)); err != nil {
			return err
		}
	}
	return nil
}

// calls is how often a row repeats an operation whose count does not follow the size.
func calls() int {
	if testing.Short() {
		return 100
	}
	return 1000
}

func repeat(count int, op func(i int) error) error {
	for i := range count {
		if err := op(i); err != nil {
			return fmt.Errorf("call %d of %d: %w", i+1, count, err)
		}
	}
	return nil
}

// prepare calls op count times, unmeasured.
func (b *bench) prepare(count int, op func(i int) error) {
	b.t.Helper()
	must(b.t, repeat(count, op))
}

// measure calls op count times and records the cost of one call. That cost must not depend on the
// row's size, except for the costs in linear.
func (b *bench) measure(name string, count int, op func(i int) error, linear ...cost) {
	b.measureBulk(name, count, func() error { return repeat(count, op) }, linear...)
}

// measureBulk is measure for a job that handles many items at once. It records the cost of one item.
func (b *bench) measureBulk(name string, items int, job func() error, linear ...cost) {
	must(b.t, b.sync())
	before, cpuBefore := b.settle(), b.cpuTimes()
	r := result{op: name, linear: linear}
	latencies := b.beside(func() error {
		began := time.Now()
		if err := job(); err != nil {
			return fmt.Errorf("%s in %s: %w", name, b.dir, err)
		}
		err := b.sync()
		r.wall = time.Since(began) / time.Duration(items)
		return err
	})
	after := b.settle()

	for pid, used := range b.cpuTimes() {
		resident, err := residentBytes(pid)
		must(b.t, err)
		p := b.pids[pid]
		r.cpu[p] += (used - cpuBefore[pid]) / time.Duration(items)
		r.resident[p] = max(r.resident[p], resident)
	}
	from, to := before.counted(), after.counted()
	for c := range numCosts {
		// The bystander's probes, and the one request that settle makes, are not the job's.
		r.counted[c] = max(0, to[c]-from[c]-float64(len(latencies)+1)*b.probeCost[c]) / float64(items)
	}
	if most := after.sum("mds_step_work_max"); most > before.sum("mds_step_work_max") {
		r.stepWork = most
	}
	r.longestStep = after.longestStepSince(before)
	if len(latencies) > 0 {
		r.p99 = latencies[len(latencies)*99/100]
	}
	b.results = append(b.results, r)
}
