package scale

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// site is the cluster of one row, with a bystander: a mount that uses nothing of the row's.
type site struct {
	t       *testing.T
	cluster *harness.Cluster
	daemons []harness.Proc
	pids    map[int]role // of the daemons and the row's mounts

	scrapeCPU map[int]time.Duration // what each daemon has spent on reporting its metrics

	bystanderDir string
	bystanderPID int               // of its mount
	probeCost    [numCosts]float64 // of one of the bystander's requests
}

func newSite(t *testing.T, opts ...harness.Option) *site {
	// With --ranks, the harness moves no directories.
	opts = append([]harness.Option{harness.Args("--osd-size", "16GiB", "--ranks", "1")}, opts...)
	s := &site{t: t, cluster: harness.Up(t, opts...), pids: map[int]role{}, scrapeCPU: map[int]time.Duration{}}
	for _, p := range s.cluster.Procs() {
		if i := slices.Index(roleNames[:], p.Role); i >= 0 {
			s.daemons, s.pids[p.PID] = append(s.daemons, p), role(i)
		}
	}
	s.bystanderDir = filepath.Join(s.cluster.Mount(), "bystander")
	s.bystanderPID = s.mountPID(filepath.Dir(s.bystanderDir))
	must(t, os.Mkdir(s.bystanderDir, 0o755))
	s.calibrate()
	return s
}

func (s *site) mountPID(point string) int {
	socket, err := localmount.ControlSocketOf(point)
	must(s.t, err)
	var status struct{ PID int }
	must(s.t, call(s.t.Context(), socket, "status", &status))
	return status.PID
}

// probe is the bystander's call. No cap lets its mount answer it.
func (s *site) probe() error {
	_, err := unix.Getxattr(s.bystanderDir, "ceph.dir.pin", make([]byte, 16))
	return err
}

// calibrate finds the cost of a probe, which measurements subtract.
func (s *site) calibrate() {
	const probes = 100
	must(s.t, s.probe())
	before := s.settle().counted()
	for range probes {
		must(s.t, s.probe())
	}
	after := s.scrape().counted()
	for _, c := range []cost{work, requests} {
		s.probeCost[c] = (after[c] - before[c]) / probes
	}
	if s.probeCost[requests] < 1 {
		s.t.Fatalf("the bystander's call must reach the rank, but makes %.2f requests", s.probeCost[requests])
	}
}

// beside runs job while the bystander probes, and returns the sorted latencies of the probes.
func (s *site) beside(job func() error) (latencies []time.Duration) {
	stop, stopped := make(chan struct{}), make(chan error, 1)
	go func() {
		for {
			began := time.Now()
			if err := s.probe(); err != nil {
				stopped <- err
				return
			}
			latencies = append(latencies, time.Since(began))
			select {
			case <-stop:
				stopped <- nil
				return
			case <-time.After(10 * time.Millisecond):
			}
		}
	}()
	err := job()
	close(stop)
	if err := <-stopped; err != nil {
		s.t.Errorf("bystander: %v", err)
	}
	must(s.t, err)
	slices.Sort(latencies)
	return latencies
}

// settle waits for the work that the rank has deferred, such as purging and recursive statistics, so
// that it is charged to the operation that caused it. It returns the metrics at rest.
func (s *site) settle() samples {
	_, err := unix.Getxattr(filepath.Dir(s.bystanderDir), "ceph.dir.rbytes", make([]byte, 32))
	must(s.t, err)
	var all samples
	last, quiet := s.scrape().counted(), 0
	testkit.Await(s.t, "an idle cluster", func() error {
		time.Sleep(20 * time.Millisecond) // the span that must be quiet
		all = s.scrape()
		now := all.counted()
		const idleWork = 20 // ticks and session renewals
		if now[work]-last[work] >= idleWork || !slices.Equal(now[requests:], last[requests:]) || all.sum("objecter_ops_open") > 0 {
			quiet = 0
		} else if quiet++; quiet == 3 { // a split pauses while its last entry lingers for 20 ms
			return nil
		}
		busy := fmt.Errorf("counters went from %v to %v", last, now)
		last = now
		return busy
	})
	return all
}

// cpuTimes returns the CPU time that each process has used, apart from scrapes.
func (s *site) cpuTimes() map[int]time.Duration {
	times := map[int]time.Duration{}
	for pid := range s.pids {
		times[pid] = s.cpuTime(pid) - s.scrapeCPU[pid]
	}
	return times
}
