package boottime

import (
	"sync/atomic"
	"time"
)

// recheck is how long an offset is used, on either of Go's clocks.
const recheck = int64(10 * time.Millisecond)

// offsetClock derives the boot time from Go's monotonic clock, which needs no system call. The two
// drift apart only while the machine is suspended, and that shows as a jump of the wall clock.
type offsetClock struct {
	boot  func() int64
	local func() (monotonic, wall int64)
	last  atomic.Pointer[calibration]
}

type calibration struct{ monotonic, wall, offset int64 }

var (
	started = time.Now()
	system  = offsetClock{boot: read, local: func() (int64, int64) {
		t := time.Now()
		return int64(t.Sub(started)), t.UnixNano()
	}}
)

// Now is nanoseconds since the machine started. It never goes back. After a suspension of under
// 10 ms it lags by that much for at most 10 ms.
func Now() int64 { return system.now() }

func (c *offsetClock) now() int64 {
	for {
		last := c.last.Load()
		monotonic, wall := c.local()
		if last != nil && monotonic-last.monotonic < recheck && wall >= last.wall && wall-last.wall < recheck {
			return monotonic + last.offset
		}
		// In this order a delay makes the offset too small, so the largest one is the best.
		boot := c.boot()
		after, _ := c.local()
		next := &calibration{monotonic, wall, boot - after}
		if last != nil {
			next.offset = max(next.offset, last.offset)
		}
		c.last.CompareAndSwap(last, next)
	}
}
