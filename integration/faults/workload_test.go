package faults

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// A step is one round of an application.
type step func(*rand.Rand) error

// violation is a wrong result, which no fault excuses.
type violation struct{ error }

func violated(format string, args ...any) error { return violation{fmt.Errorf(format, args...)} }

// workload repeats steps, each on a goroutine of its own.
type workload struct {
	t    *testing.T
	seed uint64
	pace time.Duration // between the steps of a worker

	mu      sync.Mutex
	workers []*worker
	excuse  func(*client, error) bool // for failed system calls; nil: none may fail
	excused int
	longest time.Duration // of a step
	halted  bool
	running int
	hurry   chan struct{} // open while the workers take it easy
}

type worker struct {
	name string
	last time.Time // the start of its last successful step
}

func newWorkload(t *testing.T, seed uint64, pace time.Duration) *workload {
	w := &workload{t: t, seed: seed, pace: pace}
	t.Cleanup(func() { w.locked(func() { w.halted = true }) })
	return w
}

func (w *workload) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

func (w *workload) add(name string, on *client, do step) {
	w.mu.Lock()
	defer w.mu.Unlock()
	wk := &worker{name: name + " on " + on.Name}
	w.workers, w.running = append(w.workers, wk), w.running+1
	rng := rand.New(rand.NewPCG(w.seed, uint64(len(w.workers))))
	go func() {
		for more := true; more; {
			time.Sleep(w.pace/2 + time.Duration(rng.Int64N(int64(w.pace))))
			w.rest()
			began := time.Now()
			err := do(rng)
			if errors.Is(err, syscall.EIO) { // the next step may have to overwrite a file
				err = errors.Join(err, on.AcceptLosses())
			}
			more = w.record(wk, on, began, err)
		}
	}()
}

// easyPace is added between the steps while a test only waits for a timer. Several clusters would
// otherwise spend a small machine on steps that meet no change.
const easyPace = 1500 * time.Millisecond

// easeOffAfter slows the workers down after some time, until the returned function is called.
func (w *workload) easeOffAfter(d time.Duration) (hurry func()) {
	ended := make(chan struct{})
	timer := time.AfterFunc(d, func() { w.locked(func() { w.hurry = ended }) })
	return func() {
		timer.Stop()
		close(ended)
	}
}

func (w *workload) rest() {
	var hurry chan struct{}
	w.locked(func() { hurry = w.hurry })
	if hurry != nil {
		select {
		case <-hurry:
		case <-time.After(easyPace):
		}
	}
}

func (w *workload) record(wk *worker, on *client, began time.Time, err error) (more bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.t.Context().Err() != nil {
		return false
	}
	w.longest = max(w.longest, time.Since(began))
	switch _, wrong := errors.AsType[violation](err); {
	case err == nil:
		wk.last = began
	case !wrong && w.excuse != nil && w.excuse(on, err):
		w.excused++
	default:
		w.t.Errorf("%s: %s: %v", time.Now().Format("15:04:05.000"), wk.name, err)
		w.halted = true
	}
	if w.halted {
		w.running--
	}
	return !w.halted
}

// awaitProgress waits until every worker has begun and completed a step.
func (w *workload) awaitProgress() {
	w.t.Helper()
	from := time.Now()
	testkit.Await(w.t, "a step of each worker", func() error {
		w.mu.Lock()
		defer w.mu.Unlock()
		if w.halted {
			w.t.FailNow()
		}
		var stuck []string
		for _, wk := range w.workers {
			if wk.last.Before(from) {
				stuck = append(stuck, wk.name)
			}
		}
		if stuck != nil && time.Since(from) > patience {
			w.t.Fatalf("no progress for %v: %q", patience, stuck)
		}
		if stuck != nil {
			return fmt.Errorf("no progress: %q", stuck)
		}
		return nil
	})
}

// longestStep returns the longest step that ended since the last call.
func (w *workload) longestStep() (d time.Duration) {
	w.locked(func() { d, w.longest = w.longest, 0 })
	return d
}

func (w *workload) stop() {
	w.t.Helper()
	testkit.Await(w.t, "the end of the workers", func() (err error) {
		w.locked(func() {
			w.halted = true
			if w.running > 0 {
				err = fmt.Errorf("%d workers hang", w.running)
			}
		})
		return err
	})
}
