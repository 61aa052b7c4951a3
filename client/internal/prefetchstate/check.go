package prefetchstate

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the guess.
func (g *Guess) Check(r *invariant.Report) {
	r.Hold(g.amount >= 0, "no more of a guess is used than was prefetched")
}
