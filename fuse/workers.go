package fuse

import "sync"

// maxIdleWorkers goroutines are kept between requests, because a new one has to grow its stack.
// There are as many as requests have been in flight at once.
const maxIdleWorkers = 256

// workers run one function whenever they are asked to, on as many goroutines as that takes.
type workers struct {
	fn  func()
	all sync.WaitGroup

	mu   sync.Mutex
	busy int
	idle []chan struct{} // the last is used first: its stack is in the CPU's cache, and has not been shrunk
}

func newWorkers(fn func()) *workers { return &workers{fn: fn} }

// start runs the function once more. After the first call, only the function itself may call it.
func (w *workers) start() {
	w.mu.Lock()
	w.busy++
	last := len(w.idle) - 1
	if last < 0 {
		w.mu.Unlock()
		w.all.Go(w.loop)
		return
	}
	wake := w.idle[last]
	w.idle = w.idle[:last]
	w.mu.Unlock()
	wake <- struct{}{}
}

func (w *workers) loop() {
	wake := make(chan struct{}, 1)
	for again := true; again; _, again = <-wake {
		w.fn()
		if !w.rest(wake) {
			return
		}
	}
}

// rest reports whether a worker is kept. The last busy one ends all others, since no call can follow.
func (w *workers) rest(wake chan struct{}) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.busy--; w.busy > 0 && len(w.idle) < maxIdleWorkers {
		w.idle = append(w.idle, wake)
		return true
	}
	if w.busy == 0 {
		for _, other := range w.idle {
			close(other)
		}
		w.idle = nil
	}
	return false
}

// wait returns when no call is running any more, and the goroutines have ended.
func (w *workers) wait() { w.all.Wait() }
