package buffer

import "time"

const (
	// Pauses shorter than minPause add up, since a timer could not keep them.
	minPause = time.Millisecond
	// maxPause bounds what an outdated rate can cost one write.
	maxPause = 200 * time.Millisecond
)

// pacer slows writers to the rate of write-back. Otherwise they would fill the budget at once, and
// then stand still until a whole object has landed.
type pacer struct {
	busy, bytes int64 // ns with data in flight, and the bytes that landed meanwhile; both decay
	since       int64 // busy counts up to here
	next        int64 // until when the writes so far are to take
}

// landed notes a flight. The rate is that of about the last limit bytes.
func (p *pacer) landed(bytes, began, now, limit int64) {
	p.busy, p.bytes, p.since = p.busy+now-max(p.since, began), p.bytes+bytes, now
	if p.bytes > limit || p.busy > int64(time.Second) {
		p.busy, p.bytes = p.busy/2, p.bytes/2
	}
}

// pause returns that of a write which has brought the budget to used. There is none up to half of the
// limit. At three quarters writers go as fast as write-back, and above that slower.
func (p *pacer) pause(bytes, used, limit, now int64) time.Duration {
	if 2*used <= limit || p.bytes == 0 {
		return 0
	}
	slowdown := 4*float64(used)/float64(limit) - 2
	cost := int64(slowdown * float64(bytes) * float64(p.busy) / float64(p.bytes))
	p.next = min(max(p.next, now)+cost, now+int64(maxPause))
	if pause := time.Duration(p.next - now); pause >= minPause {
		return pause
	}
	return 0
}

// Departure is the start of a flight.
type Departure struct {
	at    int64
	alone bool
}

// Depart notes that a flight is sent. Arrive must follow.
func (b *Budget) Depart(now int64) Departure {
	b.mu.Lock()
	defer b.mu.Unlock()
	return Departure{now, b.pipe.Begin(now)}
}

// Arrive notes how many bytes it has stored. The limit grows to twice what the link needs in flight.
func (b *Budget) Arrive(d Departure, bytes int, now int64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if bytes == 0 {
		b.pipe.Fail()
		return
	}
	b.pipe.End(bytes, d.at, now, d.alone)
	b.pacer.landed(int64(bytes), d.at, now, b.Limit())
	b.grown.Store(min(2*b.pipe.Capacity(), b.Ceiling))
}

// Pause returns how long the caller of a buffered write is to wait.
func (b *Budget) Pause(bytes int, now int64) time.Duration {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.used.Flying == 0 {
		return 0
	}
	return b.pacer.pause(int64(bytes), b.used.Bytes, b.Limit(), now)
}
