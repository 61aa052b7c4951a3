package batch

import "sync"

const (
	mountBytes = 1 << 30
	userBytes  = 256 << 20
	// aheadBytes is the part of userBytes for results that no read needs yet.
	aheadBytes = userBytes / 2
)

// Budget limits the memory of all queues of a mount. Nobody waits for it.
type Budget struct {
	mu     sync.Mutex
	total  int
	ofUser map[uint32]int
}

// take reports whether the user stays within limit with n more bytes, and then counts them.
func (b *Budget) take(uid uint32, n, limit int) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.ofUser[uid]+n > limit || b.total+n > mountBytes {
		return false
	}
	if b.ofUser == nil {
		b.ofUser = map[uint32]int{}
	}
	b.ofUser[uid] += n
	b.total += n
	return true
}

func (b *Budget) give(uid uint32, n int) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.total -= n
	b.ofUser[uid] -= n
	if b.ofUser[uid] == 0 {
		delete(b.ofUser, uid)
	}
}

// Used returns the bytes that are counted.
func (b *Budget) Used() int {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.total
}
