package fsck

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Subtree roots: directories that one rank has, and another one the name of (mds/internal/subtree).
// A repair takes their rows as hints for where a lost name or inode was. It then corrects the rows
// (subtrees.go).

// lineKey is a line in a rank's table.
type lineKey struct {
	by  wire.Rank
	ino wire.Ino
}

// moves takes lines of a rank's table of directories that change hands, in the order of its journal.
func (m *Model) moves(by wire.Rank, list []mds.MoveRecord) {
	for i := range list {
		if k := (lineKey{by, list[i].Ino}); list[i].Over() {
			delete(m.lines, k)
		} else {
			m.lines[k] = &list[i]
		}
		if list[i].Apart(by) {
			m.owing[list[i].Ino] = true
		}
	}
}

// sortedLines lists them in an order that each run has.
func (m *Model) sortedLines() []lineKey {
	return slices.SortedFunc(maps.Keys(m.lines), func(a, b lineKey) int {
		return cmp.Or(cmp.Compare(a.by, b.by), cmp.Compare(a.ino, b.ino))
	})
}

// inTransit: a directory's home is in the journal of a rank that does not know yet whether it has it.
func (m *Model) inTransit(ino wire.Ino) bool {
	return slices.ContainsFunc(m.ranks(), func(r wire.Rank) bool {
		l := m.lines[lineKey{r, ino}]
		return l != nil && l.Pending()
	})
}

// lineOf is the first rank's line of ino that is so; nil: no rank has one.
func (m *Model) lineOf(ino wire.Ino, is func(*mds.MoveRecord) bool) (wire.Rank, *mds.MoveRecord) {
	for _, r := range m.ranks() {
		if l := m.lines[lineKey{r, ino}]; l != nil && is(l) {
			return r, l
		}
	}
	return wire.NoRank, nil
}

// takenBy is the rank that has ino although another one has its name; NoRank: none.
func (m *Model) takenBy(ino wire.Ino) wire.Rank {
	r, _ := m.lineOf(ino, (*mds.MoveRecord).Taken)
	return r
}

// placeOf is where the rank that has the name of a directory of another one has it; nil: nobody says so.
func (m *Model) placeOf(ino wire.Ino) *mds.MoveRecord {
	_, l := m.lineOf(ino, func(l *mds.MoveRecord) bool { return l.Named && !l.Pending() })
	return l
}

// above is the directory that has the name of ino, which has a home; of one that is another rank's, too.
func (m *Model) above(ino wire.Ino) wire.Ino {
	at := m.homes[ino][0].dir.ino
	if at.IsLinksDir() && len(m.remotes[ino]) > 0 {
		at = m.remotes[ino][0].dir.ino
	}
	return at
}

// mendRecord replaces a name that cannot be read by what the tables have of it; else it goes.
func (m *Model) mendRecord(n *name) {
	for _, k := range m.sortedLines() {
		l := m.lines[k]
		switch {
		case l.Pending():
		case l.Named && l.Parent == n.dir.whole().ino && l.Name == n.name:
			m.removeName(n)
			m.nameBack(k.ino, l)
			return
		case l.Taken() && n.dir.ino == wire.LinksDir(k.by, mds.ShardOf(k.ino)) && n.name == mds.StrayName(k.ino) && m.dirs[k.ino] != nil:
			m.removeName(n)
			m.rehome(k.ino, k.by)
			return
		}
	}
	m.loseName(n)
}

// rehome gives a directory of rank by an inode again; what it contains is in its object.
func (m *Model) rehome(ino wire.Ino, by wire.Rank) {
	m.addHome(m.dir(wire.LinksDir(by, mds.ShardOf(ino))), mds.StrayName(ino), m.freshDir(ino))
}

// nameBack gives a directory of another rank its name again.
func (m *Model) nameBack(ino wire.Ino, l *mds.MoveRecord) {
	m.addName(m.dir(l.Parent), l.Name, mds.DentryRecord{Kind: mds.DentryRemote, Ino: ino, Type: modeDir, Nest: &mds.NestRecord{}})
}

// fixUnnamed is what can be done about an inode in a links directory without a name.
func (m *Model) fixUnnamed(h *name) func() {
	ino := h.rec.Ino
	if !h.isDir() {
		return func() { m.nameInLost(h) }
	}
	if l := m.lastPlace(h); l != nil && m.mayNameIn(l.Parent) && m.dirs[l.Parent].named(l.Name) == nil {
		return func() {
			if m.dirs[l.Parent].named(l.Name) == nil { // else another has just got it, and the next round decides
				m.nameBack(ino, l)
			}
		}
	}
	return m.fixLost(ino, func(top *dir) { m.moveToLost(top, h) })
}

// lastPlace returns where the dentry of a subtree root should be, or nil if nothing says so.
func (m *Model) lastPlace(h *name) *mds.MoveRecord {
	_, taken := m.lineOf(h.rec.Ino, (*mds.MoveRecord).Taken)
	row := cmp.Or(m.placeOf(h.rec.Ino), taken)
	if backs := h.rec.Inode.Backs; row == nil && len(backs) > 0 {
		return &mds.MoveRecord{Parent: backs[0].Dir, Name: backs[0].Name}
	}
	return row
}

// mayNameIn reports whether a directory exists, if only as an orphan, and has not been removed.
func (m *Model) mayNameIn(ino wire.Ino) bool {
	if homes := m.homes[ino]; len(homes) > 0 {
		return homes[0].isDir() && !homes[0].dir.isStray(m) && m.dirs[ino] != nil
	}
	return m.hasContents(ino)
}

// hasContents reports whether a directory has an object or entries.
func (m *Model) hasContents(ino wire.Ino) bool {
	d := m.dirs[ino]
	return d != nil && (d.object || d.nameCount() > 0)
}

// bestName chooses among the remote dentries of a subtree root.
func (m *Model) bestName(h *name) *name {
	names, l := m.remotes[h.rec.Ino], m.lastPlace(h)
	return names[max(0, slices.IndexFunc(names, func(n *name) bool { return l != nil && n.isAt(l) }))]
}

// isAt reports whether n is the dentry that a row speaks of.
func (n *name) isAt(l *mds.MoveRecord) bool {
	return l.Name == n.name && (l.Parent == n.dir.whole().ino || l.Parent == n.dir.known().ino)
}

// fixDangling is what can be done about a name whose inode is nowhere.
func (m *Model) fixDangling(n *name) func() {
	ino := n.rec.Ino
	by := m.takenBy(ino)
	if n.rec.Type != modeDir || by == wire.NoRank && !m.hasContents(ino) {
		return func() { m.loseName(n) }
	}
	if l := m.placeOf(ino); by == wire.NoRank && l != nil {
		by = l.Rank
	} else if by == wire.NoRank {
		by = m.p.Rank
	}
	return func() { m.rehome(ino, by) }
}

// fixOrphan is what can be done about a directory's object without an inode.
func (m *Model) fixOrphan(d *dir) func() {
	if by := m.takenBy(d.ino); by != wire.NoRank {
		return func() { m.rehome(d.ino, by) }
	}
	if of := m.dirs[d.hdr.Of]; of != nil && len(m.homes[of.ino]) > 0 {
		d.needNames()
		of.needNames()
		if back := slices.DeleteFunc(d.sorted(), func(n *name) bool { return n.bad != "" || of.named(n.name) != nil }); len(back) > 0 {
			return func() {
				for _, n := range back { // it was a fragment of that one
					m.refile(n, of)
				}
			}
		}
	}
	fix := m.fixLost(d.ino, func(top *dir) { m.adoptDir(top, d) })
	if d.nameCount() > 0 && len(m.namers(d.ino)) == 0 {
		return m.unlessRootRuns(fix)
	}
	return fix
}

// linksFor is the links directory in which an inode is to live that has its home in h.
func (m *Model) linksFor(h *name) *dir {
	by := m.takenBy(h.rec.Ino)
	if by == wire.NoRank {
		by = m.rankOf(h.dir.ino)
	}
	if by == wire.NoRank {
		by = m.p.Rank
	}
	return m.dir(wire.LinksDir(by, mds.ShardOf(h.rec.Ino)))
}
