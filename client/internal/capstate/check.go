package capstate

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/invariant"
)

// Check states the invariants of a cap that a rank has granted.
func (c *Cap) Check(r *invariant.Report) {
	r.Hold(c.granted.Has(c.pending), "pending caps are granted")
	r.Hold(c.implemented.Has(c.issued), "issued caps are implemented")
	r.If(c.id == 0, c.granted|c.implemented == 0, "there are no bits without a cap")
	r.If(c.implemented != c.pending, c.revoking, "only a revoke keeps the pending caps from being in force")
	r.If(c.owed || c.applied != c.seq, c.revoking, "only a revoke delays the answer to a cap message")
	r.If(c.surrendered, c.pending == 0, "a surrendered cap has no pending bits")
}

// Check states the invariants of a file's use.
func (u *Use) Check(r *invariant.Report) {
	o := u.opens
	r.Hold(min(o.Read, o.Write, o.ReadWrite, o.Append, o.Lazy) >= 0, "no more handles are closed than opened")
	r.Hold(o.ReadWrite <= min(o.Read, o.Write), "a handle for reading and writing counts as both")
	r.Hold(o.Lazy <= o.Write, "a lazy handle is open for writing")
	r.Hold(min(u.parkedReads, u.parkedWrites) >= 0, "no more waits for caps end than begin")
	if p := u.footprint; p != nil {
		r.Hold(len(p.ranges) <= caps.MaxRanges, "a claim fits into a cap update")
		for i := 1; i < len(p.ranges); i++ {
			r.Hold(p.ranges[i-1].End < p.ranges[i].Off, "claimed ranges are apart and in order")
		}
	}
}
