package readahead

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the read cache.
func (c *Cache) Check(r *invariant.Report) {
	c.mu.Lock()
	defer c.mu.Unlock()
	var memory int64
	for ch := c.lru.First(); ch != nil; ch = ch.Next() {
		i, j := ch.file.overlapping(ch.Range)
		r.Hold(j == i+1 && ch.file.chunks[i] == ch, "a file's cached chunks are disjoint and in order")
		r.Hold(ch.refs.Load() > 0, "a cached chunk is not recycled")
		memory += chunkMemory(ch.Range)
	}
	r.Hold(memory <= c.memory.Load(), "the read cache counts its memory")
}
