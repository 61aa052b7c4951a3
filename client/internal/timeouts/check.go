package timeouts

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the names that the kernel trusts.
func (t *Names) Check(r *invariant.Report) {
	r.Hold(min(t.writing, t.expiring, t.changing) >= 0, "no more replies, expiries and changes end than begin")
	r.If(len(t.leaving) > 0, t.expiring > 0, "no name gets a timeout while others expire")
	if len(t.until) <= invariant.MaxWalk {
		for _, until := range t.until {
			r.Hold(until <= t.last, "a directory is active until its last timeout ends")
		}
	}
}
