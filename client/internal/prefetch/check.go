package prefetch

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the windows. It needs an exclusive operation.
func (w *Walker) Check(r *invariant.Report) {
	var unused int64
	for in := range w.inodes.All {
		unused += in.Guess.Amount()
	}
	r.Hold(unused == w.rows.unused+w.bytes.unused, "the prefetch windows count all guesses")
}
