package writeback

import (
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/internal/base/invariant"
)

// Check states the invariants of all buffers together. It needs an exclusive operation.
func (w *Writer) Check(r *invariant.Report) {
	var buffers []*buffer.Buffer
	for in := range w.Caps.Inodes.All {
		r.Hold(w.Files.Has(in) == (in.Buffer != nil), "write-back lists exactly the files with a buffer")
		if in.Buffer != nil {
			buffers = append(buffers, in.Buffer)
		}
	}
	w.Budget.Check(r, buffers)
}
