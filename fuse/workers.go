package fuse

import (
	"sync"
	"sync/atomic"
)

// maxIdleWorkers goroutines are kept between requests, because a new one has to grow its stack.
// There are as many as requests have been in flight at once.
const maxIdleWorkers = 256

// workers run one function whenever they are asked to, on as many goroutines as that takes.
type workers struct {
	fn   func()
	wake chan struct{}
	idle atomic.Int32
	all  sync.WaitGroup
	busy sync.WaitGroup
}

func newWorkers(fn func()) *workers { return &workers{fn: fn, wake: make(chan struct{})} }

// start runs the function once more. Only the function itself may call it once wait has begun.
func (w *workers) start() {
	w.busy.Add(1)
	select {
	case w.wake <- struct{}{}:
	default:
		w.all.Go(w.loop)
	}
}

func (w *workers) loop() {
	for again := true; again; {
		w.fn()
		w.busy.Done()
		if again = w.idle.Add(1) <= maxIdleWorkers; again {
			_, again = <-w.wake
		}
		w.idle.Add(-1)
	}
}

// wait returns when no call is running any more, and ends the goroutines.
func (w *workers) wait() {
	w.busy.Wait()
	close(w.wake)
	w.all.Wait()
}
