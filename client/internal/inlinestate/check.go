package inlinestate

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of the file.
func (f *File) Check(r *invariant.Report) {
	r.If(f.sending || len(f.data) > 0, f.active, "only an inline file has inline data")
	r.If(f.active, f.limit == 0, "a file becomes inline only once")
}
