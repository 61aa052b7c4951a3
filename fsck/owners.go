package fsck

import (
	"github.com/capstan-fs/capstan/internal/base/owners"
	"github.com/capstan-fs/capstan/mds"
)

// Usage by owner is checked by digests, so that folded names need no table. A repair therefore cannot
// compute the right table. It turns counting off in that dirfrag, and the ranks count it again.

// shareOf is what a name adds to the table of a dirfrag that counts owners.
func shareOf(rec *mds.DentryRecord) owners.Table {
	switch in := rec.Inode; {
	case in != nil && in.Mode&modeType == modeDir:
		return nestOf(in).Owners
	case in != nil:
		return mds.OwnerShare(in)
	case rec.Nest != nil:
		return rec.Nest.Owners
	case rec.Charge != nil:
		return rec.Charge.Owners
	}
	return ""
}

// fragOwners is the sum of the tables of d's fragments.
func (m *Model) fragOwners(d *dir) (sum owners.Table) {
	for _, f := range d.frags {
		sum = sum.Plus(f.hdr.Owners)
	}
	for _, f := range d.far {
		sum = sum.Plus(shareOf(&m.remotes[f.ino][0].rec))
	}
	return sum
}

// ownersAgree reports whether the table of a counted directory with readable names is right.
func (m *Model) ownersAgree(d *dir) bool {
	want := m.fragOwners(d).Digest()
	if d.hdr.OwnerMode.Counts() {
		want += d.folded.Owners
		if d.of == nil {
			want += mds.OwnerShare(m.homes[d.ino][0].rec.Inode).Digest()
		}
		for _, n := range d.names {
			if !n.null() && !n.isFrag() {
				want += shareOf(&n.rec).Digest()
			}
		}
	}
	return d.hdr.Owners.Digest() == want
}

// ownersAgree is the same for a directory without fragments, all of whose names are folded.
func (c *contents) ownersAgree(rec *mds.InodeRecord) bool {
	if !c.Header.OwnerMode.Counts() {
		return c.Header.Owners == ""
	}
	return c.Header.Owners.Digest() == c.Totals.Owners+mds.OwnerShare(rec).Digest()
}

func (m *Model) settleOwners(d *dir) {
	if !m.ownersAgree(d) {
		d.hdr.OwnerMode, d.hdr.Owners = owners.Off, m.fragOwners(d)
		d.touch()
	}
}

// outwardOwners is the table that the parent's copy of a header's statistics has.
func outwardOwners(h *mds.HeaderRecord) owners.Table {
	if h.OwnerMode.Private() {
		return ""
	}
	return h.Owners
}

// completed returns a journaled header with its whole table. previous may be nil.
func completed(h mds.HeaderRecord, previous *mds.HeaderRecord) mds.HeaderRecord {
	if h.OwnersDelta && previous != nil {
		h.Owners = previous.Owners.Plus(h.Owners)
	}
	h.OwnersDelta = false
	return h
}
