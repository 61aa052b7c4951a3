package readahead

import "time"

const (
	// pipeGain lets the rate grow while the amount in flight is what limits it.
	pipeGain = 3
	// The rate is measured over one latency, or this long at least.
	minInterval = int64(10 * time.Millisecond)
	// forgetAfter this long without a fetch, the rate is measured anew.
	forgetAfter = int64(5 * time.Second)
)

// pipe measures the way to the OSDs, to find how many bytes in flight keep it full.
type pipe struct {
	inFlight     int
	latency      int64   // ns of a fetch that meets no queue; 0: unknown
	rate         float64 // bytes/ns: the recent peak
	since, bytes int64   // of the present interval
}

// begin notes a fetch, and reports whether it is the only one.
func (p *pipe) begin(now int64) (alone bool) {
	if p.inFlight++; p.inFlight > 1 {
		return false
	}
	if now-p.since > forgetAfter {
		p.since, p.bytes, p.rate = now, 0, 0
	}
	return true
}

// end notes its result. Only a fetch that was alone can raise the latency: the others may have queued
// behind read-ahead, which would then justify ever more of itself.
func (p *pipe) end(bytes int, began, now int64, alone bool) {
	p.inFlight--
	if took := now - began; p.latency == 0 || took < p.latency {
		p.latency = took
	} else if alone {
		p.latency += (min(took, 2*p.latency) - p.latency) / 4
	}
	if p.bytes += int64(bytes); now-p.since >= max(p.latency, minInterval) {
		p.rate = max(float64(p.bytes)/float64(now-p.since), p.rate*15/16)
		p.since, p.bytes = now, 0
	}
}

// capacity is how much all streams together should read ahead.
func (p *pipe) capacity() int64 { return int64(pipeGain * p.rate * float64(p.latency)) }
