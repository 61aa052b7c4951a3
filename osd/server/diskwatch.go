package server

import (
	"cmp"
	"sync"
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/internal/base/watch"
	"github.com/capstan-fs/capstan/osd"
)

const (
	// The disk's latency is taken over the last one or two windows, if it has minSamples.
	diskWindow = time.Minute
	minSamples = 20
)

// diskWatch keeps what health asks about the disk. It has its own lock, because the core's may be
// held by a write that waits for that disk.
type diskWatch struct {
	mu             sync.Mutex
	reads, commits recentHist
	rotatedAt      time.Time
	overduePGs     int
	overduePG      string
	forgotten      atomic.Uint64 // osd.Stats.Forgotten
}

// recentHist is a histogram with its states at the last two ends of a window.
type recentHist struct{ total, last, before watch.Hist }

// medianMs is an upper bound of the median of the recent samples, or 0 if there are too few.
func (r *recentHist) medianMs() float64 {
	recent := r.total
	for i, n := range r.before.N {
		recent.N[i] -= n
	}
	if recent.Count() < minSamples {
		return 0
	}
	return float64(recent.Quantile(0.5)) / 1e6
}

// read records a client's read that has waited for the disk. Long reads count as 1 MiB.
func (w *diskWatch) read(took time.Duration, bytes int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.reads.total.Add(int64(took) / int64(max(bytes>>20, 1)))
}

// update takes the store's commit times and the state of the PGs.
func (w *diskWatch) update(now time.Time, commits watch.Hist, pgs []osd.PGState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.commits.total = commits
	if now.Sub(w.rotatedAt) >= diskWindow {
		w.rotatedAt = now
		for _, r := range []*recentHist{&w.reads, &w.commits} {
			r.before, r.last = r.last, r.total
		}
	}
	w.overduePGs, w.overduePG = 0, ""
	for i := range pgs {
		if pgs[i].ScrubOverdue {
			w.overduePGs, w.overduePG = w.overduePGs+1, cmp.Or(w.overduePG, pgs[i].PG)
		}
	}
}

func (w *diskWatch) describe(s *StoreState) {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.ReadMs, s.CommitMs = w.reads.medianMs(), w.commits.medianMs()
	s.OverduePGs, s.OverduePG = w.overduePGs, w.overduePG
}

// Forgotten is Stats().Forgotten as of the last report to the monitors. It never waits for the disk.
func (d *Daemon) Forgotten() uint64 { return d.disk.forgotten.Load() }
