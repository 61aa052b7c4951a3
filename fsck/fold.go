package fsck

import (
	"slices"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// Most inodes have nothing wrong, and the model does not keep those. Each is checked alone (sound.go),
// and its names are folded into the totals of their directories. Whatever fails any test enters the
// model whole, so the checks find and repair it as usual. A Sieve does that for all kinds of inodes.
// A caller that sorts the facts itself can do it for plain files, with AddInode.

// totals stand for the folded names of a directory.
type totals struct {
	Names, Subdirs  uint64
	Rstat           mds.NestRecord
	Version, Change uint64 // the highest
	Owners          uint64 // the digest of their shares
}

// totalsOf is what a name adds to its directory, unless it is that of another rank's directory.
func totalsOf(rec *mds.DentryRecord) totals {
	t := totals{Names: 1, Version: rec.Version, Owners: shareOf(rec).Digest()}
	if rec.Type == modeDir {
		t.Subdirs = 1
	}
	switch in := rec.Inode; {
	case rec.Kind != mds.DentryHome:
		if c := rec.Charge; c != nil {
			t.Rstat = mds.NestRecord{RBytes: c.Bytes, RFiles: 1, RXattrBytes: c.XattrBytes, RLinks: c.Links}
		}
	case in.Mode&modeType == modeDir:
		t.Change, t.Rstat = in.Change, mds.NestRecord{RSubdirs: 1, RCtime: in.Ctime}
		addSums(&t.Rstat, nestOf(in))
	default:
		t.Change, t.Rstat = in.Change, chargeOf(in)
	}
	return t
}

func (t *totals) add(o totals) {
	t.Names, t.Subdirs = t.Names+o.Names, t.Subdirs+o.Subdirs
	t.Version, t.Change = max(t.Version, o.Version), max(t.Change, o.Change)
	t.Owners += o.Owners
	addSums(&t.Rstat, o.Rstat)
}

// subtract may precede the add that it undoes, since the counts wrap around. It leaves the maxima.
func (t *totals) subtract(o totals) {
	r := o.Rstat
	t.add(totals{Names: -o.Names, Subdirs: -o.Subdirs, Owners: -o.Owners, Rstat: mds.NestRecord{RBytes: -r.RBytes, RFiles: -r.RFiles,
		RSubdirs: -r.RSubdirs, RXattrBytes: -r.RXattrBytes, RLinks: -r.RLinks}})
}

// nameCount counts the names of d itself, folded or not.
func (d *dir) nameCount() uint64 { return uint64(len(d.sorted())) + d.folded.Names }

// foldedAll is to folded what all is to sorted.
func (d *dir) foldedAll() totals {
	t := d.folded
	for _, f := range d.frags {
		t.add(f.folded)
	}
	return t
}

// folding is the model's account of folded inodes.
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

// fold reports whether f is a sound plain file that nothing else refers to, and if so counts it.
func (m *Model) fold(f *InodeFacts) bool {
	if len(f.Dentries) != 1 {
		return false
	}
	name, rec, ok := f.Dentries[0].plainFile()
	in := &inode{ino: f.Ino, names: []deferredName{{dir: f.Dentries[0].Dir, name: name, rec: rec}}, index: f.Index}
	if !ok || !m.sound(in) || slices.ContainsFunc(f.Blocks, func(b Block) bool { return !m.soundBlock(in, b) }) {
		return false
	}
	d := m.dir(f.Dentries[0].Dir)
	d.folded.add(totalsOf(&rec))
	d.noteFolded()
	m.folding.count(in, +1)
	m.folding.sum.Files += min(len(f.Blocks), 1)
	m.folding.sum.DataObjects += len(f.Blocks)
	return true
}

func (d *dir) noteFolded() {
	for at := range d.andWholes {
		at.hasFolded = true
	}
}

// count adds an inode with its names to the sum, or takes it out again.
func (f *folding) count(in *inode, by int) {
	f.sum.Names += by * len(in.names)
	home := in.home()
	if home == nil {
		return
	}
	f.sum.Inodes += by
	if home.dir.IsStrayDir() {
		f.sum.Strays += by
	}
	if in.contents != nil {
		f.sum.Dirs += by
	}
	f.newest[in.ino>>40] = max(f.newest[in.ino>>40], in.ino)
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
func (m *Model) mayFoldIn(ino wire.Ino, name string) bool {
	d := m.dirs[ino]
	if d == nil {
		return !m.p.Unfolded[ino]
	}
	if d.names[name] != nil {
		return false
	}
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
