package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// A repair mends the model, phase by phase, until nothing more is found; what became different
// is then a list of changes of objects (change.go).

const repairRounds = 50 // of a repair that finds something new each time

// Repair mends what can be. free is the first of the inode numbers that it may use (Floor).
// Found is everything that was wrong, what came to light on the way included.
func (m *Model) Repair(free wire.Ino) (found []Finding) {
	m.freeIno = free
	found = m.Check()
	m.noteOwners()
	passing := m.unconfirmed(found)
	found = slices.DeleteFunc(found, func(f Finding) bool { return passing[f.Key()] })
	known := map[string]bool{}
	for i := range found {
		known[found[i].Key()] = true
	}
	for range repairRounds {
		if !m.repairPhase(passing, func(f Finding) {
			if !known[f.Key()] {
				known[f.Key()] = true
				found = append(found, f)
			}
		}) {
			break
		}
	}
	left := map[string]bool{}
	for _, f := range m.Check() {
		left[f.Key()] = true
	}
	for i := range found {
		found[i].Repaired = found[i].fix != nil && !left[found[i].Key()]
	}
	return found
}

// repairPhase mends what the first phase finds that finds something; false: none did.
func (m *Model) repairPhase(passing map[string]bool, note func(Finding)) (again bool) {
	for _, phase := range phases {
		m.found = nil
		m.link()
		phase(m)
		for _, f := range m.found {
			if passing[f.Key()] {
				continue
			}
			note(f)
			if f.fix != nil {
				f.fix()
				again = true
			}
		}
		if again {
			m.settle()
			return true
		}
	}
	return false
}

// touch numbers a change of a directory, as a rank would.
func (d *dir) touch() uint64 {
	d.write, d.hasHdr = true, true
	d.hdr.Version += 2
	return d.hdr.Version - 1
}

// rewrite changes a record.
func (m *Model) rewrite(n *name, change func()) {
	change()
	n.rec.Version, n.write = n.dir.touch(), true
}

// removeName takes a name away.
func (m *Model) removeName(n *name) {
	if n.null() {
		return
	}
	d := n.dir
	d.count(n, -1)
	n.bad = ""
	n.rec = mds.DentryRecord{Version: d.touch(), Kind: mds.DentryNull}
	n.write = true
}

// count notes in the headers that a name comes or goes; it is there at that moment.
func (d *dir) count(n *name, by int) {
	if n.isFrag() {
		return
	}
	for at := d; at != nil; at = at.of {
		if by > 0 || at.hdr.Entries > 0 {
			at.hdr.Entries += uint64(by)
		}
		if n.bad == "" && n.rec.Type == modeDir && (by > 0 || at.hdr.Subdirs > 0) {
			at.hdr.Subdirs += uint64(by)
		}
		if at != d {
			at.touch()
		}
	}
}

// addName makes a name, in the fragment that it belongs to; one that is there already goes.
func (m *Model) addName(d *dir, what string, rec mds.DentryRecord) *name {
	if _, frag := mds.FragNumber(what); d.of == nil && !frag {
		d = d.owner(what)
	}
	if old := d.names[what]; old != nil {
		m.removeName(old)
	}
	rec.Hash = d.freeCookie(what)
	rec.Version = d.touch()
	n := &name{dir: d, name: what, rec: rec, write: true}
	d.names[what] = n
	d.count(n, +1)
	return n
}

func (m *Model) addHome(d *dir, what string, in *mds.InodeRecord) *name {
	return m.addName(d, what, mds.DentryRecord{Kind: mds.DentryHome, Ino: in.Ino, Type: in.Mode & modeType, Inode: in})
}

func (m *Model) addRemote(d *dir, what string, in *mds.InodeRecord) *name {
	return m.addName(d, what, mds.DentryRecord{Kind: mds.DentryRemote, Ino: in.Ino, Type: in.Mode & modeType})
}

// freeCookie is a place in listings that no other name has.
func (d *dir) freeCookie(what string) uint64 {
	d.needNames()
	h := mds.HashName(what)
	used := func(at *dir) bool {
		for _, n := range at.names {
			if n.rec.Hash == h && n.bad == "" && !n.null() && !n.isFrag() {
				return true
			}
		}
		return false
	}
	for used(d.whole()) || slices.ContainsFunc(d.whole().frags, used) {
		h++
	}
	return h
}

func (m *Model) freshInode(ino wire.Ino, mode uint32) *mds.InodeRecord {
	in := &mds.InodeRecord{}
	in.Ino, in.Mode, in.Nlink, in.Change = ino, mode, 1, 1
	in.Atime, in.Mtime, in.Ctime, in.Btime = m.p.Now, m.p.Now, m.p.Now, m.p.Now
	return in
}

// freshDir is the inode of a directory that lost its own; its contents are what its object holds.
func (m *Model) freshDir(ino wire.Ino) *mds.InodeRecord {
	mode := uint32(modeDir | 0o700)
	if ino == wire.RootIno {
		mode = modeDir | 0o755
	}
	return m.freshInode(ino, mode)
}

// rebuildHeader makes a header of the names.
func (m *Model) rebuildHeader(d *dir) {
	h := mds.HeaderRecord{Mtime: m.p.Now, Ctime: m.p.Now, Version: d.folded.Version, Change: d.folded.Change}
	for _, n := range d.names {
		h.Version = max(h.Version, n.rec.Version)
		if n.home() {
			h.Change = max(h.Change, n.rec.Inode.Change)
		}
	}
	d.hdr, d.hasHdr, d.badHdr = h, true, ""
	if len(d.frags) > 0 { // whether names were on their way is lost: what is its own goes to the fragments
		d.hdr.From, d.hdr.Whole = d.ino, true
	}
	m.markFrags(d)
	m.recount(d)
}

func (m *Model) recount(d *dir) {
	names := d.all()
	if d.hdr.Entries > uint64(len(names))+d.foldedAll().Names {
		d.lostNames()
	}
	d.hdr.Entries, d.hdr.Subdirs = uint64(len(names))+d.foldedAll().Names, d.foldedAll().Subdirs
	for _, n := range names {
		if n.bad == "" && n.rec.Type == modeDir {
			d.hdr.Subdirs++
		}
	}
	d.touch()
}

func (m *Model) raise(d *dir, version uint64) {
	d.hdr.Version = version
	d.touch()
}

// replaceDir gives a directory an empty object in place of its lost one.
func (m *Model) replaceDir(ino wire.Ino) {
	m.makeDir(ino)
	m.dir(ino).lostNames()
}

func (m *Model) makeDir(ino wire.Ino) {
	d := m.dir(ino)
	m.rebuildHeader(d)
	d.object = true
}

// dropHome ends that n embeds an inode that lives in best.
func (m *Model) dropHome(n, best *name) {
	in := best.rec.Inode
	if n.isDir() && !m.system(n.dir.ino) && best.dir.isLinks(m) && len(m.remotes[in.Ino]) == 0 { // the only name of a subtree root
		m.rewrite(n, func() { n.rec.Kind, n.rec.Inode, n.rec.Nest = mds.DentryRemote, nil, &mds.NestRecord{} })
		return
	}
	if in.Mode&modeType == modeDir || n.dir.isStray(m) || n.dir.isLinks(m) {
		m.removeName(n)
		return
	}
	m.rewrite(n, func() { n.rec.Kind, n.rec.Type, n.rec.Inode = mds.DentryRemote, in.Mode&modeType, nil })
}

// moveToLinks gives an inode with several names the home that it must have.
func (m *Model) moveToLinks(h *name) {
	in, links := h.rec.Inode, m.linksFor(h)
	if h.isDir() && m.takenBy(in.Ino) == wire.NoRank { // no directory has several
		for _, n := range m.remotes[in.Ino] {
			m.removeName(n)
		}
		return
	}
	if h.dir.isLinks(m) || h.dir.isStray(m) {
		m.removeName(h)
	} else {
		m.rewrite(h, func() { h.rec.Kind, h.rec.Inode = mds.DentryRemote, nil })
	}
	m.addHome(links, mds.StrayName(in.Ino), in)
}

func (m *Model) moveToStray(h *name) {
	in := h.rec.Inode
	m.removeName(h)
	m.addHome(m.dir(wire.StrayDir(h.dir.ino.SystemRank(), mds.ShardOf(in.Ino))), mds.StrayName(in.Ino), in)
}

// adoptData makes a file of data objects.
func (m *Model) adoptData(ino wire.Ino) {
	top := m.dir(wire.RootIno)
	in := m.freshInode(ino, modeReg|0o600)
	layout := m.guessLayout(m.data[ino])
	in.Pool, in.ObjectSize = layout.Pool, layout.ObjectSize
	in.Size = endOf(m.data[ino], layout)
	in.Reach, in.Sparse = in.Size, true
	m.guessed = append(m.guessed, in)
	m.addHome(m.lostFound(top), m.lostName(top, ino), in)
}

// Guessed yields the files that Repair has made of their data objects. The caller must mark the doubtful
// ones before it calls Changes.
func (m *Model) Guessed(yield func(*mds.InodeRecord, []Block) bool) {
	for _, in := range m.guessed {
		if !yield(in, m.data[in.Ino]) {
			return
		}
	}
}

// lostNames puts a directory on the list of damage, unless only ranks use it.
func (d *dir) lostNames() {
	if d.ino == wire.RootIno || d.ino >= wire.FirstFreeIno {
		d.doubt = lostdata.MayLackNames
	}
}

// loseName removes a name whose file is gone or unknown.
func (m *Model) loseName(n *name) {
	n.dir.lostNames()
	m.removeName(n)
}

// cutData removes what lies behind a byte.
func (m *Model) cutData(ino wire.Ino, limit uint64, layout wire.Layout) {
	var keep []Block
	for _, b := range m.data[ino] {
		below := layout.Below(b.Index, limit)
		obj := wire.DataObject(b.Pool, ino, b.Index)
		switch {
		case below == 0:
			m.cut = append(m.cut, DataChange{Object: obj, Remove: true})
		case layout.FileEnd(b.Index, b.Size) > limit:
			m.cut = append(m.cut, DataChange{Object: obj, Size: below})
			keep = append(keep, Block{b.Index, below, b.Pool})
		default:
			keep = append(keep, b)
		}
	}
	m.data[ino] = keep
}

func (m *Model) setLine(ino wire.Ino, rec *mds.IndexRecord) {
	m.setIndex[ino] = rec
	if rec == nil {
		delete(m.index, ino)
		return
	}
	m.index[ino] = indexLine{rec: *rec}
}

func (m *Model) dropObject(obj wire.ObjectID, journals *[]uint64, place uint64) {
	m.drop = append(m.drop, obj)
	*journals = slices.DeleteFunc(*journals, func(i uint64) bool { return i == place })
}
