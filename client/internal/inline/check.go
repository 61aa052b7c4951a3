package inline

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the cache. It needs an exclusive operation.
func (c *Cache) Check(r *invariant.Report) {
	var bytes int64
	for in := range c.Inodes.All {
		bytes += int64(len(in.Inline.Data()))
	}
	r.Hold(bytes == c.bytes.Load(), "the inline cache counts its bytes")
}
