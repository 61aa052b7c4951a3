// Package iobench runs phases modelled on those of IO500 against a file system.
//
// Each job writes until it has its share or the time is up. Later phases work on what the next job
// wrote, so that with a session for each job no read is answered from the writer's cache.
package iobench

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"math"
	"path"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// Units of rates.
const (
	Bandwidth = "MiB/s"
	Metadata  = "ops/s"
)

// Result is that of one phase, or its progress.
type Result struct {
	Phase   string  `json:"phase"`
	Rate    float64 `json:"rate"`
	Unit    string  `json:"unit"`
	Amount  int64   `json:"amount"` // bytes or operations
	Seconds float64 `json:"seconds"`
}

func (r Result) String() string {
	return fmt.Sprintf("%-18s %10.1f %s %7.2f s", r.Phase, r.Rate, r.Unit, r.Seconds)
}

// Report is the result of a run. The scores are the geometric means of the phases of each unit.
type Report struct {
	Jobs      int      `json:"jobs"`
	Phases    []Result `json:"phases"`
	Bandwidth float64  `json:"bandwidth_score"`
	Metadata  float64  `json:"metadata_score"`
}

// Bench is one run.
type Bench struct {
	Clients []FS          // one for each job; they may be the same
	Bytes   int64         // most that a job writes in an ior phase
	Files   int64         // most that a job creates in an mdtest phase
	Time    time.Duration // after which a phase stops writing

	OnProgress func(Result)       // every two seconds of a phase
	OnResult   func(Result) error // an error ends the run
	OnAbort    func(dir string)   // before what a failed run has left is removed, which takes time

	dir string
}

// Run works in a new directory below parent. It removes that even if ctx ends.
func (b *Bench) Run(ctx context.Context, parent string) (report Report, err error) {
	if parent == "" {
		return Report{}, errors.New("the name of the directory is empty")
	}
	// Not path.Join, which would resolve ".." without regard to symbolic links.
	b.dir = strings.TrimRight(parent, "/") + "/capstan-bench-" + strings.ToLower(rand.Text()[:10])
	if err := b.Clients[0].Mkdir(b.dir, 0o700); err != nil {
		return Report{}, err
	}
	defer func() {
		if err != nil {
			b.OnAbort(b.dir)
		}
		if left := b.Clients[0].RemoveAll(b.dir); left != nil {
			// The cause is only text, or the end of ctx would keep this from being printed.
			err = fmt.Errorf("%s is left behind: %v", b.dir, errors.Join(left, err))
		}
	}()
	jobs, err := b.prepare()
	if err != nil {
		return Report{}, err
	}
	report.Jobs = len(jobs)
	for _, p := range phases {
		result, err := b.runPhase(ctx, p, jobs)
		if err == nil {
			err = b.OnResult(result)
		}
		if err != nil {
			return Report{}, fmt.Errorf("%s: %w", p.name, err)
		}
		report.Phases = append(report.Phases, result)
	}
	report.Bandwidth, report.Metadata = score(report.Phases, Bandwidth), score(report.Phases, Metadata)
	return report, nil
}

func (b *Bench) prepare() ([]*job, error) {
	jobs := make([]*job, len(b.Clients))
	for i, client := range b.Clients {
		jobs[i] = &job{Bench: b, fs: client, number: int64(i), got: make([]byte, easyTransfer), want: make([]byte, easyTransfer)}
	}
	if err := b.Clients[0].Mkdir(b.path(hardDir), 0o700); err != nil {
		return nil, err
	}
	for i, j := range jobs {
		j.next = jobs[(i+1)%len(jobs)]
		if err := j.fs.Mkdir(j.easyDir(), 0o700); err != nil {
			return nil, err
		}
	}
	return jobs, nil
}

func (b *Bench) path(names ...string) string { return b.dir + "/" + path.Join(names...) }

// round is one phase in progress.
type round struct {
	context.Context
	deadline time.Time
	done     atomic.Int64
}

// repeat calls step up to limit times, and counts amount for each. It returns how often.
func (r *round) repeat(limit, amount int64, step func(i int64) error) (n int64, err error) {
	for ; n < limit && (n == 0 || r.deadline.IsZero() || time.Now().Before(r.deadline)); n++ {
		if err := r.Err(); err != nil {
			return n, err
		}
		if err := step(n); err != nil {
			return n, err
		}
		r.done.Add(amount)
	}
	return n, nil
}

func (b *Bench) runPhase(ctx context.Context, p phase, jobs []*job) (Result, error) {
	group, ctx := errgroup.WithContext(ctx)
	r, start, ended := &round{Context: ctx}, time.Now(), make(chan error)
	if p.writes {
		r.deadline = start.Add(b.Time)
	}
	for _, j := range jobs {
		group.Go(func() error { return p.run(j, r) })
	}
	go func() { ended <- group.Wait() }()
	for tick := time.Tick(2 * time.Second); ; {
		select {
		case <-tick:
			b.OnProgress(p.result(r.done.Load(), time.Since(start)))
		case err := <-ended:
			return p.result(r.done.Load(), time.Since(start)), err
		}
	}
}

func (p phase) result(amount int64, took time.Duration) Result {
	rate := float64(amount) / took.Seconds()
	if p.unit == Bandwidth {
		rate /= 1 << 20
	}
	return Result{Phase: p.name, Rate: rate, Unit: p.unit, Amount: amount, Seconds: took.Seconds()}
}

func score(results []Result, unit string) float64 {
	var sum, n float64
	for _, r := range results {
		if r.Unit == unit {
			sum, n = sum+math.Log(r.Rate), n+1
		}
	}
	return math.Exp(sum / n)
}
