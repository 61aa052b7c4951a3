package delegationstate

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the delegation.
func (d *Dir) Check(r *invariant.Report) {
	r.Hold(0 <= d.backoff && d.backoff <= maxBackoff, "the backoff of a delegation is within its limit")
}
