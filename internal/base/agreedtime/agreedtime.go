// Package agreedtime lets a majority of the monitors' clocks overrule a wrong one.
//
//	monitors ── ask each other ──▶ leader ── beacon's answer ──▶ rank ── renewal's answer ──▶ mount
//
// Each keeps the last agreed time in a Reference, and counts on from there by a monotonic clock. Nothing is
// stored. Without agreement, as in a cluster with one monitor, each goes by its own clock.
package agreedtime

import (
	"slices"
	"sync/atomic"
	"time"
)

// Tolerance is by how much clocks may differ and still agree. It covers the delay of messages.
const Tolerance = 5 * time.Second

// Of returns the time on which more than half of all monitors agree, given the clocks of some at one
// moment. One monitor alone is no majority, since it may be the one that is wrong.
func Of(clocks []time.Time, monitors int) (_ time.Time, agreed bool) {
	needed := max(monitors/2+1, 2)
	clocks = slices.SortedFunc(slices.Values(clocks), time.Time.Compare)
	for first := 0; first+needed <= len(clocks); first++ {
		if clocks[first+needed-1].Sub(clocks[first]) <= Tolerance {
			return clocks[first+needed/2], true
		}
	}
	return time.Time{}, false
}

// Reference holds the agreed time. The zero value has none. It may be used concurrently.
type Reference struct {
	atZero atomic.Int64 // the agreed Unix time in ns at which the monotonic clock was 0; 0: none
}

// Set takes the agreed time at a reading of the monotonic clock. It ignores the jitter of messages, so that
// the corrected time does not step back and forth.
func (r *Reference) Set(agreed time.Time, monotonicNs int64) {
	atZero := agreed.UnixNano() - monotonicNs
	if time.Duration(atZero-r.atZero.Load()).Abs() > time.Second {
		r.atZero.Store(atZero)
	}
}

// Clear says that there is no agreement.
func (r *Reference) Clear() { r.atZero.Store(0) }

// At returns the agreed time at a reading of the monotonic clock.
func (r *Reference) At(monotonicNs int64) (_ time.Time, agreed bool) {
	atZero := r.atZero.Load()
	return time.Unix(0, atZero+monotonicNs), atZero != 0
}

// Correct returns own, unless that differs from the agreed time.
func (r *Reference) Correct(own time.Time, monotonicNs int64) (_ time.Time, agreed bool) {
	now, agreed := r.At(monotonicNs)
	if agreed && now.Sub(own).Abs() > Tolerance {
		return now, true
	}
	return own, agreed
}
