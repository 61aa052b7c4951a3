package blockmap

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the block count.
func (c *Cache) Check(r *invariant.Report) {
	m := c.detail
	if m == nil || len(m.written) > invariant.MaxWalk {
		return
	}
	for index := range m.Unsure {
		r.Hold(m.written[index] != nil, "an unsure object was written")
	}
	for index, o := range m.written {
		_, unsure := m.Unsure[index]
		r.If(o.listed > 0, unsure, "an object whose blocks may count twice is unsure")
	}
}
