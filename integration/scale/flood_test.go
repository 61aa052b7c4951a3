package scale

import (
	"context"
	"errors"
	"fmt"
	"os"
	"runtime"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"
)

const (
	floodThreads = 8
	floodRounds  = 3
	probeTime    = 2 * time.Second
)

// flood prints how much a flood of creates raises a bystander's p99. On a small machine the flood also
// takes the bystander's cores, so two more figures tell the rank's part from the kernel's: that of a
// bystander on another cluster, and that with cores reserved by real-time priority.
func flood(t *testing.T) {
	s, elsewhere := newSite(t), newSite(t)
	b := s.newBench("flood")
	dir := b.mount()
	report := func(name string, bystander *site, reserved bool) {
		var idle, busy []time.Duration
		for round := range floodRounds {
			idle = append(idle, bystander.p99(reserved))
			stop := startFlood(t, fmt.Sprintf("%s/%s %d", dir, name, round))
			busy = append(busy, bystander.p99(reserved))
			must(t, errors.Join(stop(), b.sync()))
			s.settle()
		}
		i, f := median(idle), median(busy)
		t.Logf("%-16s p99 idle %v, beside the flood %v: %.1f times", name, i, f, float64(f)/float64(i))
	}
	report("shared cores", s, false)
	report("another cluster", elsewhere, false)

	must(t, reserveCores(s.bystanderPID, 2))
	for pid, r := range s.pids {
		if r == mdsRole {
			must(t, reserveCores(pid, 1))
		}
	}
	report("reserved cores", s, true)
}

func median(all []time.Duration) time.Duration {
	slices.Sort(all)
	return all[len(all)/2].Round(time.Microsecond)
}

// startFlood creates files in new directories until stop is called.
func startFlood(t *testing.T, prefix string) (stop func() error) {
	ctx, cancel := context.WithCancel(t.Context())
	ended := make(chan error, floodThreads)
	var created atomic.Int64
	for thread := range floodThreads {
		dir := fmt.Sprint(prefix, ".", thread)
		must(t, os.Mkdir(dir, 0o755))
		go func() {
			var err error
			for err == nil && ctx.Err() == nil {
				err = unix.Mknod(file(dir, int(created.Add(1))), unix.S_IFREG|0o644, 0)
			}
			ended <- err
		}()
	}
	return func() (err error) {
		cancel()
		for range floodThreads {
			err = errors.Join(err, <-ended)
		}
		return err
	}
}

// p99 probes every 2 ms from a thread of its own.
func (s *site) p99(reserved bool) time.Duration {
	// Each thread in a system call keeps a processor, so that the probe never waits for one.
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(floodThreads + 2))
	var latencies []time.Duration
	ended := make(chan error)
	go func() {
		runtime.LockOSThread() // for good: the thread ends with the goroutine
		var err error
		if reserved {
			err = realTime(0, 2)
		}
		for end := time.Now().Add(probeTime); err == nil && time.Now().Before(end); {
			began := time.Now()
			err = s.probe()
			latencies = append(latencies, time.Since(began))
			if slept := unix.Nanosleep(&unix.Timespec{Nsec: 2e6}, nil); !errors.Is(slept, unix.EINTR) {
				err = errors.Join(err, slept)
			}
		}
		ended <- err
	}()
	must(s.t, <-ended)
	slices.Sort(latencies)
	return latencies[len(latencies)*99/100]
}

// reserveCores lets all threads of a process run before those of ordinary processes.
func reserveCores(pid int, priority uint32) error {
	threads, err := os.ReadDir(fmt.Sprintf("/proc/%d/task", pid))
	for _, thread := range threads {
		tid, bad := strconv.Atoi(thread.Name())
		err = errors.Join(err, bad, realTime(tid, priority))
	}
	return err
}

func realTime(tid int, priority uint32) error {
	return unix.SchedSetAttr(tid, &unix.SchedAttr{Policy: unix.SCHED_RR, Priority: priority}, 0)
}
