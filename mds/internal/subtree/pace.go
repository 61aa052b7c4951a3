package subtree

// Before a freeze, idle caps and leases are revoked a window at a time, because a client's own
// requests wait behind its answers and its kernel's invalidations. The window doubles while answers
// come within the target, and halves when they take twice as long.
const (
	MinWindow = 64
	maxWindow = 16384
	targetNs  = 5e7
)

// Delay estimates how long messages queue at the rank. A single slow client counts little.
type Delay struct{ ns int64 }

// Ns returns the estimate.
func (d *Delay) Ns() int64 { return d.ns }

// Observe takes the time that a client took to answer a revoke.
func (d *Delay) Observe(took int64) { d.ns += min(took-d.ns, max(took-d.ns, 0)/8) }

// Window returns a first window. The queue of a busy rank is no reason to revoke less at a time.
func (d *Delay) Window(now int64) Window {
	return Window{size: min(int(MinWindow*(1+d.ns/targetNs)), maxWindow), target: targetNs + 2*d.ns, since: now}
}

// Window limits the unanswered revokes of one export.
type Window struct {
	size, answered int
	target, since  int64
}

// Size returns the limit.
func (w *Window) Size() int { return w.size }

// Answered counts n answers.
func (w *Window) Answered(n int, now int64) {
	if w.answered += n; w.answered < w.size {
		return
	}
	if took := now - w.since; took <= w.target {
		w.size = min(2*w.size, maxWindow)
	} else if took > 2*w.target {
		w.size = max(w.size/2, MinWindow)
	}
	w.answered, w.since = 0, now
}
