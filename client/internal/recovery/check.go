package recovery

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the reclaim. It needs an exclusive operation.
func (r *Recovery) Check(report *invariant.Report) {
	for in := range r.Inodes.All {
		reclaimed := r.reclaim != nil && r.reclaim.files[in] != nil
		report.Hold(in.Stranded == reclaimed, "the reclaim has exactly the stranded files")
	}
}
