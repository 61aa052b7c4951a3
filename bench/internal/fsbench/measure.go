package fsbench

import (
	"errors"
	"runtime"
	"slices"
	"sync"
	"time"
)

// result is one run of a workload. Rate and CPU are per operation, or per MB for sequential I/O.
type result struct {
	Name   string  `json:"name"`
	Ops    int     `json:"ops"`
	Rate   float64 `json:"rate"`
	CPU    float64 `json:"cpu_us"`
	P50    float64 `json:"p50_us"`
	P99    float64 `json:"p99_us"`
	Space  float64 `json:"space,omitempty"` // that the data takes at rest, divided by its size
	Capped bool    `json:"capped,omitempty"`
	// Violations counts operations that began after a change on the other mount had returned, and
	// did not reflect it.
	Violations int    `json:"violations,omitempty"`
	Error      string `json:"error,omitempty"`
}

// worker is one thread of a workload.
type worker struct {
	id         int
	deadline   time.Time
	latencies  []time.Duration
	violations int
	capped     bool
}

func (w *worker) hasTime() bool {
	w.capped = time.Now().After(w.deadline)
	return !w.capped
}

// do times op. Past the deadline it skips op and marks the worker as capped.
func (w *worker) do(op func() error) error {
	start := time.Now()
	if w.capped = start.After(w.deadline); w.capped {
		return nil
	}
	err := op()
	w.latencies = append(w.latencies, time.Since(start))
	return err
}

// repeat times op up to n times.
func (w *worker) repeat(n int, op func(i int) error) error {
	for i := 0; i < n && !w.capped; i++ {
		if err := w.do(func() error { return op(i) }); err != nil {
			return err
		}
	}
	return nil
}

// measure runs work on n threads, and times them from the start to the end of the last.
func (b *bench) measure(n int, work func(*worker) error) (result, error) {
	workers, errs := make([]*worker, n), make([]error, n)
	for i := range workers {
		workers[i] = &worker{id: i, latencies: make([]time.Duration, 0, 1<<16)}
	}
	cpuBefore, err := b.readCPU()
	if err != nil {
		return result{}, err
	}
	start := time.Now()
	var wg sync.WaitGroup
	for i, w := range workers {
		w.deadline = start.Add(b.limit)
		wg.Go(func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			errs[i] = work(w)
		})
	}
	wg.Wait()
	elapsed := time.Since(start)
	cpuAfter, err := b.readCPU()
	return summarize(workers, elapsed, cpuAfter.since(cpuBefore)), errors.Join(append(errs, err)...)
}

func summarize(workers []*worker, elapsed, cpu time.Duration) (res result) {
	var all []time.Duration
	for _, w := range workers {
		all = append(all, w.latencies...)
		res.Capped = res.Capped || w.capped
		res.Violations += w.violations
	}
	if res.Ops = len(all); res.Ops == 0 {
		return res
	}
	slices.Sort(all)
	res.P50, res.P99 = micros(all[(res.Ops-1)/2]), micros(all[(res.Ops-1)*99/100])
	res.Rate, res.CPU = float64(res.Ops)/elapsed.Seconds(), micros(cpu)/float64(res.Ops)
	return res
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
