package changestate

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the requests.
func (r *Requests) Check(report *invariant.Report) {
	report.Hold(min(r.async, r.attrs, r.truncations) >= 0, "no more requests end than begin")
	report.If(r.asyncTruncate, r.async > 0, "an asynchronous truncation counts as an asynchronous request")
}
