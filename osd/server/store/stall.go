package store

import (
	"sync"
	"time"
)

// stallWatch follows the writes and syncs of one file.
type stallWatch struct {
	mu      sync.Mutex // never held during I/O
	running int
	since   time.Time // the last end of one, or the end of the last idle time
}

// begin counts an operation until end.
func (w *stallWatch) begin() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running == 0 {
		w.since = time.Now()
	}
	w.running++
}

func (w *stallWatch) end() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.running--
	w.since = time.Now()
}

func (w *stallWatch) stalled() time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.running == 0 {
		return 0
	}
	return time.Since(w.since)
}

// Stalled is for how long the log or the block file has had writes or syncs in progress, with none of
// them ending. The two count apart, as they may be on different devices. It never waits for the disk.
func (s *Store) Stalled() time.Duration { return max(s.logStall.stalled(), s.data.stall.stalled()) }
