package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// What lost its place comes to /lost+found. A directory with the names of subtree roots stays with its
// rank if it can, so that their rows remain true and --undo is complete: it comes to a lost+found below
// a directory that this rank has.

const lostFoundName = "lost+found"

// namers are the ranks that have names of other ranks' directories in ino, or in what is with it on one rank.
func (m *Model) namers(ino wire.Ino) (by []wire.Rank) {
	for _, k := range m.sortedLines() {
		l := m.lines[k]
		if !l.Named || slices.Contains(by, k.by) {
			continue
		}
		at := []wire.Ino{l.Parent}
		if names := m.remotes[k.ino]; len(names) > 0 { // where it is: of a divided directory the line names the whole
			at = at[:0]
			for _, n := range names {
				at = append(at, n.dir.ino)
			}
		}
		if slices.ContainsFunc(at, func(at wire.Ino) bool { return m.within(at, ino) }) {
			by = append(by, k.by)
		}
	}
	return by
}

// within reports whether at is top, or below it and of the same rank.
func (m *Model) within(at, top wire.Ino) bool {
	for range 4096 {
		if at == top {
			return true
		}
		if len(m.homes[at]) == 0 || m.homes[at][0].dir.isLinks(m) {
			return false
		}
		at = m.homes[at][0].dir.ino
	}
	return false
}

// shelter is the directory whose lost+found takes ino; nil: the ranks have yet to settle whose it is.
func (m *Model) shelter(ino wire.Ino) *dir {
	if m.inTransit(ino) {
		return nil
	}
	root := m.dir(wire.RootIno)
	by := m.namers(ino)
	if len(by) != 1 || by[0] == m.rankOf(root.ino) {
		return root
	}
	for _, k := range m.sortedLines() {
		if d := m.dirs[k.ino]; k.by == by[0] && m.lines[k].Taken() && d != nil && d.partOf == nil && m.pathOf(k.ino) != "" {
			return d
		}
	}
	return root
}

// fixLost is what moves ino to a lost+found; nil when it cannot be.
func (m *Model) fixLost(ino wire.Ino, move func(top *dir)) func() {
	top := m.shelter(ino)
	if top == nil {
		return nil
	}
	return func() { move(top) }
}

// fixLoop is what can be done about a directory that lies below itself: one of those between has come to a wrong place.
func (m *Model) fixLoop(ino wire.Ino) func() {
	for at, n := ino, 0; n < 4096 && (n == 0 || at != ino); at, n = m.above(at), n+1 {
		h := m.homes[at][0]
		if h.dir.isLinks(m) {
			if far := m.remotes[at][0]; m.astray(far) {
				return func() { m.removeName(far) }
			}
			continue
		}
		if fix := m.fixLost(at, func(top *dir) { m.moveToLost(top, h) }); fix != nil && !h.isFrag() {
			return fix
		}
	}
	for at, n := ino, 0; n < 4096 && (n == 0 || at != ino); at, n = m.above(at), n+1 { // a loop of subtree roots
		if h := m.homes[at][0]; h.dir.isLinks(m) && !m.remotes[at][0].isFrag() {
			far := m.remotes[at][0]
			return m.fixLost(at, func(top *dir) {
				m.removeName(far)
				m.moveToLost(top, h)
			})
		}
	}
	return nil
}

// astray: n leads to another rank's directory, which has its name elsewhere.
func (m *Model) astray(n *name) bool {
	l := m.placeOf(n.rec.Ino)
	return l != nil && !n.isAt(l)
}

// lostFound is the lost+found in top, made when it is first needed. Top's rank has it.
func (m *Model) lostFound(top *dir) *dir {
	what := lostFoundName
	for ; ; what += "_" {
		n := top.named(what)
		if n == nil && !slices.Contains(top.far, top.owner(what)) {
			break
		}
		if n != nil && n.isDir() && !slices.Contains(top.far, n.dir) {
			return m.dir(n.rec.Ino)
		}
	}
	ino := m.freeIno
	m.freeIno++
	m.addHome(top, what, m.freshInode(ino, modeDir|0o700))
	m.makeDir(ino)
	return m.dir(ino)
}

// lostName is a free name there.
func (m *Model) lostName(top *dir, ino wire.Ino) string {
	d := m.lostFound(top)
	d.doubt = lostdata.HasOrphans
	what := mds.StrayName(ino)
	for d.named(what) != nil || slices.Contains(d.far, d.owner(what)) {
		what += "_"
	}
	return what
}

func (m *Model) nameInLost(h *name) {
	top := m.dir(wire.RootIno)
	m.addRemote(m.lostFound(top), m.lostName(top, h.rec.Ino), h.rec.Inode)
}

func (m *Model) moveToLost(top *dir, h *name) {
	in := h.rec.Inode
	what := m.lostName(top, in.Ino)
	m.removeName(h)
	m.addHome(m.lostFound(top), what, in)
}

// adoptDir attaches a directory that no name leads to; an empty one goes, unless a rank will have names in it again.
func (m *Model) adoptDir(top, d *dir) {
	if d.nameCount() == 0 && len(m.namers(d.ino)) == 0 {
		d.remove = true
		delete(m.dirs, d.ino)
		m.drop = append(m.drop, wire.ObjectID{Pool: m.p.MetaPool, Name: mds.DirObjectName(d.ino)})
		return
	}
	m.addHome(m.lostFound(top), m.lostName(top, d.ino), m.freshDir(d.ino))
}
