package fsck

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/mds"
)

// Fragments (mds/internal/dirfrag): a divided directory's names are in directories of their own that it has under names
// with a slash. What is said of a directory is said of all its names; what an object must say, of its own.
// A fragment that another rank has (mds/internal/migrate) is a directory there: its own header counts its names, and the name
// that it has here what lies below it.

// isFrag reports whether n is the place of a fragment and no name.
func (n *name) isFrag() bool {
	_, ok := mds.FragNumber(n.name)
	return ok && n.bad == "" && !n.null()
}

// linkFrags finds out which directories are fragments of which.
func (m *Model) linkFrags() {
	for _, d := range m.dirs {
		d.of, d.partOf, d.frags, d.far = nil, nil, nil, nil
	}
	for _, d := range m.sortedDirs() {
		for _, n := range d.sorted() {
			if n.isFrag() {
				f := m.dir(n.rec.Ino)
				if f.partOf = d; n.home() {
					f.of = d
					d.frags = append(d.frags, f)
				} else {
					d.far = append(d.far, f)
				}
				f.from, _ = mds.FragNumber(n.name)
			}
		}
		slices.SortFunc(d.frags, func(a, b *dir) int { return cmp.Compare(a.from, b.from) })
	}
}

// whole is the directory that d is, or is a fragment of.
func (d *dir) whole() *dir {
	if d.of != nil {
		return d.of
	}
	return d
}

// known is the directory that users know d's names in, whichever rank has them.
func (d *dir) known() *dir {
	for d.partOf != nil {
		d = d.partOf
	}
	return d
}

// all are the names that d counts: its own and those of its fragments, but for those that other ranks have.
func (d *dir) all() (out []*name) {
	for _, n := range d.sorted() {
		if !n.isFrag() {
			out = append(out, n)
		}
	}
	for _, f := range d.frags {
		out = append(out, f.sorted()...)
	}
	return out
}

// owner is where a name of d must be, unless it is on its way.
func (d *dir) owner(what string) *dir {
	at, place := d, mds.FragPlace(what)
	for _, list := range [...][]*dir{d.frags, d.far} {
		for _, f := range list {
			emptying := d.hdr.Whole && d.hdr.From == f.ino
			if f.from <= place && !emptying && (at == d || at.from < f.from) {
				at = f
			}
		}
	}
	return at
}

// named is a present name of d, wherever it is.
func (d *dir) named(what string) *name {
	for _, at := range slices.Concat([]*dir{d}, d.frags, d.far) {
		if n := at.names[what]; n != nil && !n.null() {
			return n
		}
	}
	return nil
}

// checkFrags: every name is where a rank looks for it, and headers say what is a fragment of what.
func (m *Model) checkFrags() {
	for _, d := range m.sortedDirs() {
		if h := m.homes[d.ino]; !d.hasHdr || len(h) == 0 || h[0].dir.isStray(m) {
			continue
		}
		of := d.whole().ino
		if d.of == nil {
			of = 0
		}
		if d.hdr.Of != of || int(d.hdr.Frags) != len(d.frags)+len(d.far) {
			m.find(FragHeader, d.ino.String(), m.pathOf(d.ino), func() { m.markFrags(d) }, "its header says %d fragments and that it is one of %v; it has %d and is one of %v", d.hdr.Frags, d.hdr.Of, len(d.frags)+len(d.far), of)
		}
		if d.of != nil {
			continue
		}
		if !d.hasSource() {
			m.find(FragHeader, d.ino.String()+" source", m.pathOf(d.ino), d.endMove, "entries are moving out of %v, which is none of its fragments", d.hdr.From)
		}
		names := d.all()
		for _, f := range d.far {
			names = append(names, f.all()...)
		}
		twice := d.duplicates(names)
		for _, n := range names {
			if kept := twice[n]; kept != nil {
				m.find(NameMisfiled, n.String(), m.pathOfName(n), m.fixDuplicate(n), "fragment %v has that name too", kept.dir.ino)
			} else if to := d.owner(n.name); n.bad == "" && n.dir != to && n.dir.of != to && n.dir.ino != d.hdr.From {
				m.find(NameMisfiled, n.String(), m.pathOfName(n), func() { m.refile(n, to) }, "it belongs into %v", to.ino)
			}
		}
	}
}

// hasSource reports whether the dirfrag exists that a split or merge of d moves entries out of.
func (d *dir) hasSource() bool {
	from := d.hdr.From
	return from == 0 || from == d.ino || slices.ContainsFunc(slices.Concat(d.frags, d.far), func(f *dir) bool { return f.ino == from })
}

func (d *dir) endMove() {
	d.hdr.From, d.hdr.Whole = 0, false
	d.touch()
}

// duplicates finds the names of d that two fragments have. It maps each entry that must go to the one
// that stays, which is in the proper fragment if any is.
func (d *dir) duplicates(names []*name) map[*name]*name {
	if len(d.frags)+len(d.far) == 0 {
		return nil
	}
	first, twice := map[string]*name{}, map[*name]*name{}
	for _, n := range names {
		switch other := first[n.name]; {
		case n.bad != "":
		case other == nil:
			first[n.name] = n
		case n.dir == d.owner(n.name):
			first[n.name], twice[other] = n, n
		default:
			twice[n] = other
		}
	}
	return twice
}

// fixDuplicate removes such an entry. An inode that it embeds goes to lost+found.
func (m *Model) fixDuplicate(n *name) func() {
	if !n.home() {
		return func() { m.removeName(n) }
	}
	return m.fixLost(n.rec.Ino, func(top *dir) { m.moveToLost(top, n) })
}

func (m *Model) markFrags(d *dir) {
	d.hdr.Of, d.hdr.Frags = 0, uint32(len(d.frags)+len(d.far))
	if d.of != nil {
		d.hdr.Of = d.of.ino
	}
	d.touch()
}

// refile moves a name to another fragment of its directory.
func (m *Model) refile(n *name, to *dir) {
	rec := n.rec
	m.removeName(n)
	m.addName(to, n.name, rec)
}
