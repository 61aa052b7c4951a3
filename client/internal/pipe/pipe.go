// Package pipe measures the way to the OSDs, to find how many bytes in flight keep it full.
package pipe

import "time"

const (
	// gain lets the rate grow while the amount in flight is what limits it.
	gain = 6
	// The rate is measured over the time that a transfer takes, with its wait in queues, or this long at
	// least. An OSD answers all writes of a commit at once, which in a shorter time looks like a fast link.
	minInterval = int64(10 * time.Millisecond)
	// forgetAfter this long without a transfer, the rate is measured anew.
	forgetAfter = int64(5 * time.Second)
)

// Meter follows the transfers in one direction. Its owner locks it.
type Meter struct {
	inFlight     int
	latency      int64   // ns of a transfer that meets no queue; 0: unknown
	rate         float64 // bytes/ns: the recent peak
	since, bytes int64   // of the present interval
}

// Begin notes a transfer, and reports whether it is the only one.
func (p *Meter) Begin(now int64) (alone bool) {
	if p.inFlight++; p.inFlight > 1 {
		return false
	}
	if now-p.since > forgetAfter {
		p.since, p.bytes, p.rate = now, 0, 0
	}
	return true
}

// End notes its result. Only a transfer that was alone can raise the latency: the others may have queued
// behind the window, which would then justify ever more of itself.
func (p *Meter) End(bytes int, began, now int64, alone bool) {
	p.inFlight--
	took := now - began
	if p.latency == 0 || took < p.latency {
		p.latency = took
	} else if alone {
		p.latency += (min(took, 2*p.latency) - p.latency) / 4
	}
	p.bytes += int64(bytes)
	if now-p.since >= max(took, minInterval) {
		p.rate = max(float64(p.bytes)/float64(now-p.since), p.rate*15/16)
		p.since, p.bytes = now, 0
	}
}

// Fail ends a transfer that says nothing about the link.
func (p *Meter) Fail() { p.inFlight-- }

// Capacity is how much all streams together should have in flight.
func (p *Meter) Capacity() int64 { return int64(gain * p.rate * float64(p.latency)) }
