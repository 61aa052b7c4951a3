package dormant

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the dormant caps. It needs an exclusive operation.
func (c *Caps) Check(r *invariant.Report) {
	var bytes int64
	for _, d := range c.dirs {
		r.Hold(d.in.Referenced(), "a read delegation has a reference to its directory")
		bytes += d.bytes
	}
	r.Hold(len(c.dirs) == c.ring.Len(), "a directory has one read delegation at a time")
	r.Hold(bytes == c.bytes, "dormant caps count their memory")
}
