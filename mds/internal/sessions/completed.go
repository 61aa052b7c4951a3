package sessions

import (
	"slices"
	"unsafe"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A completed set grows until the client acknowledges its oldest request. While the rank has not
// finished that request, it throttles the session at its Share. Otherwise the client is at fault,
// and is evicted after maxCompleted more.
const (
	maxCompleted = 150_000
	minShare     = 1024
)

// Share divides a sixteenth of the cache's size among the completed sets of n sessions.
func Share(cacheBytes int64, n int) int {
	all := int(cacheBytes / 16 / int64(unsafe.Sizeof(record.Completed{})))
	return min(max(all/max(n, 1), minShare), maxCompleted/2)
}

// Completed is the requests and flushes of a session that took effect and may be resent.
type Completed struct {
	list    []record.Completed
	highest []wire.Tid // of the members up to each index; tids complete roughly in order
	oldest  wire.Tid
	excused int // members that the client had no chance to acknowledge
}

// Len counts the members.
func (c *Completed) Len() int { return len(c.list) }

// Records lists them for the journal. The caller must not change the list.
func (c *Completed) Records() []record.Completed { return c.list }

// Oldest returns the lowest tid that the client has not acknowledged.
func (c *Completed) Oldest() wire.Tid { return c.oldest }

// Overfull reports whether the client withholds its acknowledgements.
func (c *Completed) Overfull() bool { return len(c.list) > maxCompleted+c.excused }

// Add adds a member. oldestUnfinished says whether the rank keeps the client from acknowledging.
func (c *Completed) Add(done record.Completed, oldestUnfinished func() bool) {
	highest := done.Tid
	if n := len(c.highest); n > 0 {
		highest = max(highest, c.highest[n-1])
	}
	c.list, c.highest = append(c.list, done), append(c.highest, highest)
	if len(c.list) > maxCompleted/2 && oldestUnfinished() {
		c.excused = len(c.list) // flushes cannot be throttled
	}
}

// Find reports whether tid took effect, and on which inode.
func (c *Completed) Find(tid wire.Tid) (wire.Ino, bool) {
	first, _ := slices.BinarySearch(c.highest, tid)
	for _, done := range c.list[first:] {
		if done.Tid == tid {
			return done.Ino, true
		}
	}
	return 0, false
}

// Acknowledge allows the members below oldest to be forgotten.
func (c *Completed) Acknowledge(oldest wire.Tid) {
	if oldest <= c.oldest || oldest >= wire.ReadTid {
		return
	}
	c.oldest = oldest
	if len(c.list) < 32 {
		return // cheaper to keep a few than to filter every time
	}
	n, _ := slices.BinarySearch(c.highest, oldest) // one behind a higher tid goes with that
	if n < len(c.list)-n {
		c.list, c.highest = c.list[n:], c.highest[n:]
	} else {
		c.list, c.highest = dropFirst(c.list, n), dropFirst(c.highest, n)
	}
	c.excused = min(c.excused, len(c.list))
}

// dropFirst removes n elements, and frees a large array that is mostly unused.
func dropFirst[T any](list []T, n int) []T {
	if cap(list) > minShare && len(list)-n < cap(list)/8 {
		return append([]T(nil), list[n:]...)
	}
	return slices.Delete(list, 0, n)
}
