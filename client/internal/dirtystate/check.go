package dirtystate

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the dirty attributes.
func (d *Attrs) Check(r *invariant.Report) {
	r.Hold(d.unsent == (d.mask != 0), "the next flush has attributes exactly if changes are unsent")
	r.If(d.resent, d.flushes > 0, "a resent flush is in flight")
}
