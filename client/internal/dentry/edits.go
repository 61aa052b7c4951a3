package dentry

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// maxEdits is how many names may change between two listings that need no request.
const maxEdits = 64

// edits are a listing, and the names that the client has changed since. They are applied only when a program
// lists again, so that a change costs no copy.
type edits struct {
	base  []wire.DirEntry // nil: there is none
	names []string
}

// Changed notes this client's own change of a name.
func (d *Dir) Changed(name string) {
	d.changes++
	if d.listing != nil {
		d.edits, d.listing = edits{base: d.listing}, nil
	}
	switch e := &d.edits; {
	case e.base == nil || slices.Contains(e.names, name):
	case len(e.names) == maxEdits:
		*e = edits{}
	default:
		e.names = append(e.names, name)
	}
}

// Edited returns the inodes to which the changed names lead. The caller holds Fs.
func (d *Dir) Edited() (inos []wire.Ino) {
	for _, name := range d.edits.names {
		if ino, _ := d.Lookup(name, true, 0); ino != 0 {
			inos = append(inos, ino)
		}
	}
	return inos
}

// Relist restores the listing after those changes, if it can. It needs the file types of those inodes.
func (d *Dir) Relist(types map[wire.Ino]uint32) {
	e := d.edits
	d.edits = edits{}
	displaced := func(row wire.DirEntry) bool { return row.Cookie != wire.NameCookie(row.Name) }
	if e.base == nil || !d.complete || slices.ContainsFunc(e.base, displaced) {
		return
	}
	rows := slices.Clone(e.base)
	for _, name := range e.names {
		row := wire.DirEntry{Name: name, Cookie: wire.NameCookie(name)}
		at, found := slices.BinarySearchFunc(rows, row, func(a, b wire.DirEntry) int { return cmp.Compare(a.Cookie, b.Cookie) })
		if found && rows[at].Name != name {
			return // the rank has given it another cookie
		}
		if found {
			rows = slices.Delete(rows, at, at+1)
		}
		if row.Ino, _ = d.Lookup(name, true, 0); row.Ino == 0 {
			continue
		}
		if row.Mode = types[row.Ino]; row.Mode == 0 {
			return
		}
		rows = slices.Insert(rows, at, row)
	}
	d.listing = rows
}
