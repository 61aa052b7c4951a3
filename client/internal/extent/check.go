package extent

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of a list that Put or Take has made.
func (x List) Check(r *invariant.Report) {
	var end uint64
	for i := range x {
		r.Hold(len(x[i].Data) > 0, "no extent is empty")
		r.Hold(end <= x[i].Off, "extents are disjoint and in order")
		end = x[i].End()
	}
}
