package mds

import "github.com/capstan-fs/capstan/internal/must"

// mustHold walks the invariants beside each structure. Tests run it after every step.
func (r *Rank) mustHold() {
	must.Holdf(!r.updates.Busy(), "an entry was begun and not submitted")
	must.Holdf(r.requests.Ready() == 0, "requests are ready after a step: %d", r.requests.Ready())
	r.caps.Check()
	r.subtrees.Check(r.cache)
	r.cache.Check(!r.recovery.Running())
	for _, in := range r.cache.All {
		if in.Dir() != nil && !r.recovery.Running() {
			r.stats.Check(in.Dir())
		}
	}
}
