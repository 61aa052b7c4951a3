package dentry

import "github.com/capstan-fs/capstan/internal/base/invariant"

// Check states the invariants of a directory's names. fs: the client has Fs on it.
func (d *Dir) Check(r *invariant.Report, fs bool) {
	r.If(d.complete, fs, "a directory is complete only under Fs")
	if len(d.names)+len(d.listing) > invariant.MaxWalk {
		return
	}
	for _, e := range d.names {
		r.Hold(e.list != nil, "a cached name counts against the limit")
	}
	for i := range d.listing {
		row := &d.listing[i]
		r.Hold(i == 0 || d.listing[i-1].Cookie < row.Cookie, "a listing is in the order of its cookies")
		if e := d.names[row.Name]; d.complete {
			r.Hold(e != nil && e.ino == row.Ino && e.gen == d.gen, "a lookup finds what the listing shows")
		}
	}
}
