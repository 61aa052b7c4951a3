package slowdisk

import (
	"sync"
	"time"
)

// Speed describes a disk. The zero value has no limit.
type Speed struct {
	BytesPerSecond int
	Seek           time.Duration // for a request that does not continue the previous one
}

// queue serves one request at a time, in the order of arrival. It saves up no idle time.
type queue struct {
	mu     sync.Mutex
	speed  Speed
	freeAt time.Time
	head   int64
}

// add returns how long a request that arrives now takes, including its wait.
func (q *queue) add(now time.Time, off int64, n int) time.Duration {
	q.mu.Lock()
	defer q.mu.Unlock()
	var took time.Duration
	if q.speed.BytesPerSecond > 0 {
		took = time.Duration(n) * time.Second / time.Duration(q.speed.BytesPerSecond)
	}
	if off != q.head {
		took += q.speed.Seek
	}
	took += max(q.freeAt.Sub(now), 0)
	q.head, q.freeAt = off+int64(n), now.Add(took)
	return took
}
