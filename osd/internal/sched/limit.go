package sched

// byteLimit is the operator's optional limit on the bytes per second that recovery sends while
// clients are active. It is a token bucket that holds a quarter of a second.
type byteLimit struct {
	rate               int64 // 0: no limit
	left               int64
	filledAt, clientAt int64
}

func newByteLimit(rate, now int64) byteLimit {
	return byteLimit{rate: rate, filledAt: now, clientAt: now - idleNs}
}

func (b *byteLimit) allows(now int64) bool {
	burst := max(b.rate/4, 1)
	if b.rate <= 0 || now-b.clientAt >= idleNs {
		b.left, b.filledAt = burst, now
		return true
	}
	if earned := int64(float64(b.rate) * float64(min(now-b.filledAt, idleNs)) / 1e9); earned > 0 {
		b.left, b.filledAt = min(b.left+earned, burst), now
	}
	return b.left > 0
}
