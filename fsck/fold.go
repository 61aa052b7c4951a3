package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Most inodes are files with one name and nothing wrong. The model does not keep those. Its caller
// defers their records, with all index entries and data objects, and sorts them by inode number.
// AddInode then checks each file alone and folds it into its directory's totals. Whatever fails any
// test enters the model whole, so the checks find and repair it as usual.

// totals stand for the folded files of a directory.
type totals struct {
	files           uint64
	rstat           mds.NestRecord
	version, change uint64 // the highest
}

func (t *totals) add(o totals) {
	t.files, t.version, t.change = t.files+o.files, max(t.version, o.version), max(t.change, o.change)
	addSums(&t.rstat, o.rstat)
}

// foldedAll is to folded what all is to sorted.
func (d *dir) foldedAll() totals {
	t := d.folded
	for _, f := range d.frags {
		t.add(f.folded)
	}
	return t
}

// folding is the model's account of folded files.
type folding struct {
	sum     Sum
	newest  map[wire.Ino]wire.Ino // by range of numbers
	cookies map[uint64]bool       // that names have which hash to another
}

// StoredDentry is a pair of a directory's omap.
type StoredDentry struct {
	Dir wire.Ino
	Key string
	Val []byte
}

// InodeFacts is all that was deferred of one inode number.
type InodeFacts struct {
	Ino      wire.Ino
	Dentries []StoredDentry
	Indexed  bool
	Index    []byte
	Blocks   []Block
}

// Deferrable returns the inode of a dentry that may wait for AddInode instead of going to Dentry.
func (x *StoredDentry) Deferrable() (wire.Ino, bool) {
	_, rec, ok := x.plainFile()
	return rec.Ino, ok
}

func (x *StoredDentry) plainFile() (name string, rec mds.DentryRecord, ok bool) {
	name, ok = mds.DentryName(x.Key)
	rec, err := mds.DecodeDentry(x.Val)
	if _, frag := mds.FragNumber(name); !ok || frag || err != nil || rec.Kind != mds.DentryHome {
		return name, rec, false
	}
	in := rec.Inode
	return name, rec, (x.Dir == wire.RootIno || x.Dir >= wire.FirstFreeIno) && rec.Ino >= wire.FirstFreeIno &&
		rec.Type == in.Mode&modeType && rec.Type != modeDir && rec.Hash == mds.HashName(name) &&
		in.Nlink == 1 && len(in.Backs) == 0 && in.CutFrom == 0
}

// BeginInodes follows all other facts, and precedes AddInode.
func (m *Model) BeginInodes() {
	m.link()
	m.folding = folding{newest: map[wire.Ino]wire.Ino{}, cookies: map[uint64]bool{}}
	for _, d := range m.dirs {
		for _, n := range d.names {
			if !n.null() && n.bad == "" && n.rec.Hash != mds.HashName(n.name) {
				m.folding.cookies[n.rec.Hash] = true
			}
		}
	}
}

// AddInode takes the facts of one inode number. The model may keep their bytes.
func (m *Model) AddInode(f *InodeFacts) {
	if m.fold(f) {
		return
	}
	for _, x := range f.Dentries {
		m.Dentry(x.Dir, x.Key, x.Val)
	}
	if f.Indexed {
		m.IndexLine(f.Ino, f.Index)
	}
	if len(f.Blocks) > 0 {
		m.data[f.Ino] = append(m.data[f.Ino], f.Blocks...)
	}
}

// fold reports whether f is a sound file that nothing else refers to, and if so counts it.
func (m *Model) fold(f *InodeFacts) bool {
	if len(f.Dentries) != 1 || len(m.homes[f.Ino])+len(m.remotes[f.Ino]) > 0 || m.dirs[f.Ino] != nil || !m.allocated(f.Ino) {
		return false
	}
	name, rec, ok := f.Dentries[0].plainFile()
	d := m.dir(f.Dentries[0].Dir)
	if !ok || d.names[name] != nil || m.folding.cookies[rec.Hash] || !m.mayFoldIn(d, name) {
		return false
	}
	if at, err := mds.DecodeIndex(f.Index); err != nil || at.Dir != d.ino || at.Name != name {
		return false
	}
	limit, layout := top(rec.Inode), layoutOf(rec.Inode)
	if slices.ContainsFunc(f.Blocks, func(b Block) bool { return layout.FileEnd(b.Index, b.Size) > limit }) {
		return false
	}
	d.folded.add(totals{1, chargeOf(rec.Inode), rec.Version, rec.Inode.Change})
	for at := range d.andWholes {
		at.hasFolded = true
	}
	sum := &m.folding.sum
	sum.Names, sum.Inodes = sum.Names+1, sum.Inodes+1
	sum.Files, sum.DataObjects = sum.Files+min(len(f.Blocks), 1), sum.DataObjects+len(f.Blocks)
	m.folding.newest[f.Ino>>40] = max(m.folding.newest[f.Ino>>40], f.Ino)
	return true
}

// allocated reports whether the rank that owns the range of ino has given it out.
func (m *Model) allocated(ino wire.Ino) bool {
	end := m.inoEnd
	if o := m.giver(ino); o != nil {
		end = o.inoEnd
	} else if len(m.p.InoRanges) > 0 && !slices.Contains(m.p.InoRanges, uint64(ino)>>40) {
		return false
	}
	return ino < end
}

// mayFoldIn reports whether name is in its proper fragment, and no repair needs its directory.
func (m *Model) mayFoldIn(d *dir, name string) bool {
	for at := range d.andWholes {
		if m.p.Unfolded[at.ino] {
			return false
		}
		if at.of == nil && len(at.frags)+len(at.far) > 0 {
			if to := at.owner(name); to != d && to != d.of {
				return false
			}
		}
	}
	return true
}

// andWholes yields d and the directories of which it is a fragment. Damage could make those a cycle.
func (d *dir) andWholes(yield func(*dir) bool) {
	for n := 0; d != nil && n < 16 && yield(d); n++ {
		d = d.partOf
	}
}

// needNames notes that a repair depends on all names of d.
func (d *dir) needNames() {
	for at := range d.andWholes {
		at.needed = true
	}
}

// Unfold lists the directories whose folded names Repair would have needed. If there are any, the
// repair is void. It must be made on a new model that has them in Params.Unfolded.
func (m *Model) Unfold() (list []wire.Ino) {
	for _, d := range m.sortedDirs() {
		if d.needed && d.hasFolded {
			list = append(list, d.ino)
		}
	}
	return list
}
