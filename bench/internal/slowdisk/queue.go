package slowdisk

import (
	"sync"
	"time"
)

// bulkBytes is the size from which a read counts as bulk.
const bulkBytes = 64 << 10

// Speed describes a disk. The zero value has no limit.
type Speed struct {
	BytesPerSecond int
	Seek           time.Duration // for a request that does not continue the previous one
}

// Counters are the work that disks have been given.
type Counters struct {
	Bytes     int64
	BulkReads int64
	Busy      time.Duration
}

// queue serves one request at a time, in the order of arrival. It saves up no idle time.
type queue struct {
	mu     sync.Mutex
	speed  Speed
	freeAt time.Time
	head   int64
	done   Counters
}

// add returns how long a request that arrives now takes, including its wait.
func (q *queue) add(now time.Time, off int64, n int, read bool) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	var took time.Duration
	if q.speed.BytesPerSecond > 0 {
		took = time.Duration(n) * time.Second / time.Duration(q.speed.BytesPerSecond)
	}
	if off != q.head {
		took += q.speed.Seek
	}
	q.done.Bytes += int64(n)
	q.done.Busy += took
	if read && n >= bulkBytes {
		q.done.BulkReads++
	}
	took += max(q.freeAt.Sub(now), 0)
	q.head, q.freeAt = off+int64(n), now.Add(took)
	return took
}
