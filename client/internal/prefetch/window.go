package prefetch

import (
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/client/internal/lock"
)

// window limits how much is prefetched and unused. It widens by what is used, and narrows by what is not.
type window struct {
	least, most int64

	mu           lock.Leaf
	size, unused int64
	used, wasted uint64 // so far
}

// take reserves n, if that fits.
func (w *window) take(n int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	fits := w.unused+n <= w.size
	if fits {
		w.unused += n
	}
	return fits
}

// settle ends a reservation of n, and changes the size by growth.
func (w *window) settle(n, growth int64) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.used, w.wasted = w.used+uint64(max(growth, 0)), w.wasted+uint64(max(-growth, 0))
	w.unused, w.size = w.unused-n, min(max(w.size+growth, w.least), w.most)
}

const (
	streakLength = 2                  // events that make a walk
	streakPause  = int64(time.Second) // without one, it is over
)

// streak notices events that follow each other closely.
type streak struct{ count, last atomic.Int64 }

// add counts one, and reports whether the streak is on.
func (s *streak) add(now int64) bool {
	if now-s.last.Swap(now) >= streakPause {
		s.count.Store(0)
	}
	return s.count.Add(1) >= streakLength
}

func (s *streak) on(now int64) bool {
	return s.count.Load() >= streakLength && now-s.last.Load() < streakPause
}
