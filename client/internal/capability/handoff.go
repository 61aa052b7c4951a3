package capability

import (
	"sync/atomic"
	"time"
)

const (
	// handOffWithin is how soon after a write a revoke shows that another host follows this one's files.
	handOffWithin = int64(200 * time.Millisecond)
	// handOffMemory is for how long that is believed. No further revoke confirms it.
	handOffMemory = int64(5 * time.Second)
)

// handOffs knows whether other hosts use this one's files as soon as they are written. A close then
// gives up the caps at once, which saves them a revoke. Otherwise that would be a message for nothing.
type handOffs struct{ until atomic.Int64 }

// revoked notes a revoke of a file that was last written at the given time.
func (h *handOffs) revoked(written, now int64) {
	if written != 0 && now-written < handOffWithin {
		h.until.Store(now + handOffMemory)
	}
}

func (h *handOffs) expected(now int64) bool { return now < h.until.Load() }
