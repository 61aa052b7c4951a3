package pagebase

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of a file's bases, given its latest epoch.
func (f *File[T]) Check(r *invariant.Report, latest Epoch) {
	if len(f.chunks)*ChunkSize/PageSize > invariant.MaxWalk {
		return
	}
	for _, ch := range f.chunks {
		bases := 0
		for i := range ch.pages {
			if p := &ch.pages[i]; p.data != nil {
				bases++
				r.Hold(p.epoch <= latest && p.filled <= f.clock, "no base is from the future")
			}
		}
		r.Hold(bases > 0, "a chunk has a base")
	}
}
