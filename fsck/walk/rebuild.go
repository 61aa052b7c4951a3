package walk

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// A damaged dirfrag is rebuilt in place while the ranks run. That is safe because only records are
// written that no rank can read, and that no journal has. A rank that has one cached prefers its own.
// The names come from the index, from the back-pointers of hard-linked files and from the subtree tables.

// lostTarget is the target of the symbolic link that stands for a file of which only the name is left.
const lostTarget = "this file was lost; see capstan damage ls"

// incompleteXattr marks the object of a rebuilt dirfrag that may lack names, until that is accepted.
const incompleteXattr = "incomplete"

// isRebuilt reports whether an inode was made up by a repair, and nobody has set its mode or owner since.
func isRebuilt(in *mds.InodeRecord) bool {
	untouched := in.Mode&^syscall.S_IFMT == 0 && in.UID == 0
	return in.Btime == wire.Time{} && (untouched || in.Target == lostTarget)
}

// rebuilder collects what is known about the lost records of some dirfrags.
type rebuilder struct {
	*live
	prog Progress
	inv  *inventory
	hurt map[wire.Ino]*hurtDir
	// indexLost says that the index may lack the names of those dirfrags.
	indexLost bool

	indexed map[wire.Ino]place    // inodes whose primary dentry was lost
	wholes  map[wire.Ino]wire.Ino // the directory of each hurt dirfrag
	data    map[wire.Ino]*foundData
	made    map[wire.Ino]map[string]*mds.DentryRecord
	left    map[wire.Ino]string // why a dirfrag needs an offline repair
}

// foundData sums up the objects of a file.
type foundData struct {
	pool        uint32
	largest     uint64
	index, size uint64 // of the last one
}

// lost reports whether the record of a place is among those to rebuild.
func (r *rebuilder) lost(at place) bool {
	h := r.hurt[at.dir]
	if _, journaled := r.inv.journaled[at]; h == nil || journaled {
		return false
	}
	return h.missing || h.badHeader || slices.Contains(h.badNames, at.name)
}

// rebuildDirs returns the dirfrags that it has written, and why it has left others.
func (l *live) rebuildDirs(ctx context.Context, prog Progress, inv *inventory, hurt map[wire.Ino]*hurtDir, indexLost bool) ([]wire.Ino, map[wire.Ino]string, error) {
	r := &rebuilder{live: l, prog: prog, inv: inv, hurt: hurt, indexLost: indexLost, indexed: map[wire.Ino]place{}, wholes: map[wire.Ino]wire.Ino{},
		data: map[wire.Ino]*foundData{}, made: map[wire.Ino]map[string]*mds.DentryRecord{}, left: map[wire.Ino]string{}}
	for _, step := range []func(context.Context) error{r.readIndex, r.findWholes, r.findOtherRecords, r.listData, r.makeRecords} {
		if err := step(ctx); err != nil {
			return nil, nil, err
		}
	}
	var written []wire.Ino
	for _, dir := range slices.Sorted(maps.Keys(hurt)) {
		if r.left[dir] != "" {
			continue
		}
		if err := r.write(ctx, dir); err != nil {
			return written, r.left, err
		}
		written = append(written, dir)
	}
	return written, r.left, nil
}

func (r *rebuilder) readIndex(ctx context.Context) error {
	var mu sync.Mutex
	return each(ctx, r.inv.indexes, func(ctx context.Context, n uint64) error {
		return r.inv.meta.pages(ctx, mds.IndexObjectOf(n), func(p page) error {
			mu.Lock()
			defer mu.Unlock()
			for _, kv := range p.pairs {
				ino, valid := mds.IndexedIno(kv.Key)
				entry, err := mds.DecodeIndex(kv.Val)
				if at := (place{entry.Dir, entry.Name}); valid && err == nil && r.lost(at) && !at.dir.IsStrayDir() {
					r.indexed[ino] = at
				}
			}
			return nil
		})
	})
}

func (r *rebuilder) findWholes(ctx context.Context) error {
	for dir, h := range r.hurt {
		at, lost := r.indexed[dir]
		if !lost {
			at, lost = r.inv.objectless[dir]
		}
		if !lost {
			home, err := r.inv.home(ctx, dir)
			at = home.place
			if err != nil {
				r.left[dir] = err.Error()
			}
		}
		r.wholes[dir] = dir
		if _, isFrag := mds.FragNumber(at.name); isFrag {
			r.wholes[dir] = at.dir
		}
		if h.unreadable != nil {
			r.left[dir] = h.unreadable.Error()
		}
	}
	return nil
}

// findOtherRecords takes a second inventory, of the records that refer to the lost ones. It also shows
// the index entries that are outdated.
func (r *rebuilder) findOtherRecords(ctx context.Context) (err error) {
	wholes := map[wire.Ino]bool{}
	for _, whole := range r.wholes {
		wholes[whole] = true
	}
	r.inv, err = r.takeInventory(ctx, r.prog, func(_ context.Context, _ *inventory, at place, rec *mds.DentryRecord, _ bool) (bool, error) {
		_, sought := r.indexed[rec.Ino]
		_, isFrag := mds.FragNumber(at.name)
		linksThere := rec.Inode != nil && slices.ContainsFunc(rec.Inode.Backs, func(b mds.BackPointer) bool { return wholes[b.Dir] })
		return sought || linksThere || isFrag || r.hurt[at.dir] != nil, nil
	})
	if err != nil {
		return err
	}
	for _, rec := range r.inv.records {
		if rec.Kind == mds.DentryHome {
			delete(r.indexed, rec.Ino)
		}
	}
	maps.DeleteFunc(r.indexed, func(_ wire.Ino, at place) bool { return !r.lost(at) || r.inv.records[at] != nil })
	return nil
}

func (r *rebuilder) listData(ctx context.Context) error {
	if len(r.indexed) == 0 {
		return nil
	}
	var mu sync.Mutex
	for _, pool := range r.dataPools() {
		err := r.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
			mu.Lock()
			defer mu.Unlock()
			for _, o := range objs {
				ino, index, isData := wire.ParseDataObject(o.Name)
				if _, sought := r.indexed[ino]; !isData || !sought {
					continue
				}
				d := cmp.Or(r.data[ino], &foundData{pool: pool})
				r.data[ino], d.largest = d, max(d.largest, o.Size)
				if index >= d.index {
					d.index, d.size = index, o.Size
				}
			}
			r.prog("listing data", done, total)
		})
		if err != nil {
			return err
		}
	}
	return nil
}

func (l *live) dataPools() []uint32 { return append([]uint32{l.p.DataPool}, l.p.AddedPools...) }

func (r *rebuilder) add(at place, rec *mds.DentryRecord) {
	if r.made[at.dir] == nil {
		r.made[at.dir] = map[string]*mds.DentryRecord{}
	}
	r.made[at.dir][at.name] = rec
}

func (r *rebuilder) makeRecords(context.Context) error {
	for _, ino := range slices.Sorted(maps.Keys(r.indexed)) {
		at, in := r.indexed[ino], r.inodeFor(ino)
		if !at.dir.IsLinksDir() || r.restoreSubtreeRoot(in) || r.restoreLinks(in) {
			r.add(at, homeEntry(in))
		}
	}
	for _, rank := range rankNumbers(r.p) {
		names, inos := mds.SystemDirs(rank)
		for i, name := range names {
			if at := (place{wire.BaseDir(rank), name}); r.lost(at) && r.inv.records[at] == nil {
				r.add(at, homeEntry(r.systemDir(inos[i])))
			}
		}
	}
	for _, at := range r.inv.places() {
		if rec := r.inv.records[at]; at.dir.IsLinksDir() && rec.Inode != nil && rec.Type != syscall.S_IFDIR {
			r.restoreNames(rec.Inode, at.dir.SystemRank())
		}
	}
	for ino, named := range r.inv.exports {
		if at := r.route(named.place); r.lost(at) && r.inv.records[at] == nil && r.made[at.dir][at.name] == nil {
			r.add(at, &mds.DentryRecord{Kind: mds.DentryRemote, Ino: ino, Type: syscall.S_IFDIR, Nest: &mds.NestRecord{}})
		}
	}
	return nil
}

func homeEntry(in *mds.InodeRecord) *mds.DentryRecord {
	return &mds.DentryRecord{Kind: mds.DentryHome, Ino: in.Ino, Type: in.Mode & syscall.S_IFMT, Inode: in}
}

// inodeFor makes up an inode that belongs to root and has no permissions, since nobody knows who was
// allowed to read it.
func (r *rebuilder) inodeFor(ino wire.Ino) *mds.InodeRecord {
	in := &mds.InodeRecord{}
	in.Ino, in.Nlink, in.Change = ino, 1, 1
	in.Atime, in.Mtime, in.Ctime = r.p.Now, r.p.Now, r.p.Now
	_, isDir := slices.BinarySearch(r.inv.dirs, ino)
	switch d := r.data[ino]; {
	case isDir || r.hurt[ino] != nil:
		in.Mode = syscall.S_IFDIR
	case d != nil:
		layout := wire.PlainLayout(d.pool, max(r.p.ObjectSize, uint32(d.largest)))
		in.Mode, in.Pool, in.ObjectSize = syscall.S_IFREG, layout.Pool, layout.ObjectSize
		in.Size = layout.FileEnd(d.index, d.size)
		in.Reach, in.Sparse = in.Size, true
	default: // it was empty, inline or no regular file
		in.Mode, in.Target, in.Size = syscall.S_IFLNK|0o777, lostTarget, uint64(len(lostTarget))
	}
	return in
}

func (r *rebuilder) systemDir(ino wire.Ino) *mds.InodeRecord {
	in := r.inodeFor(ino)
	in.Mode, in.Target, in.Size, in.Btime = syscall.S_IFDIR|0o700, "", 0, r.p.Now
	if ino == wire.RootIno {
		in.Mode = syscall.S_IFDIR | 0o755
	}
	return in
}

// restoreSubtreeRoot gives a directory whose name is with another rank its back-pointer, and the sums
// that the name counts. It reports false if there is no such name.
func (r *rebuilder) restoreSubtreeRoot(in *mds.InodeRecord) bool {
	named, exported := r.inv.exports[in.Ino]
	if !exported {
		return false
	}
	if in.Mode&syscall.S_IFMT != syscall.S_IFDIR { // it has no object yet
		in.Mode, in.Target, in.Size = syscall.S_IFDIR, "", 0
	}
	in.Backs = []mds.BackPointer{{Dir: r.wholeOf(named.dir), Name: named.name}}
	if rec := r.inv.records[r.route(named.place)]; rec != nil && rec.Ino == in.Ino {
		in.Nest = rec.Nest
	}
	return true
}

// restoreLinks gives a hard-linked file the back-pointers of its names, the charged one first. It reports
// false if there is none.
func (r *rebuilder) restoreLinks(in *mds.InodeRecord) bool {
	for _, at := range r.inv.places() {
		rec := r.inv.records[at]
		if rec.Kind != mds.DentryRemote || rec.Ino != in.Ino || rec.Type == syscall.S_IFDIR {
			continue
		}
		if in.Mode&syscall.S_IFMT != rec.Type { // the names say what it was, so it stays that and is empty
			in.Mode, in.Target, in.Size = rec.Type, "", 0
			in.Pool, in.ObjectSize = r.p.DataPool, r.p.ObjectSize
		}
		back := mds.BackPointer{Dir: r.wholeOf(at.dir), Name: at.name}
		if c := rec.Charge; c != nil {
			in.Backs = slices.Insert(in.Backs, 0, back)
			in.Nest = &mds.NestRecord{RBytes: c.Bytes, RFiles: 1, RXattrBytes: c.XattrBytes, RLinks: c.Links, Owners: c.Owners}
		} else {
			in.Backs = append(in.Backs, back)
		}
	}
	in.Nlink = uint32(len(in.Backs))
	return in.Nlink > 0
}

// restoreNames adds the lost names of a hard-linked file.
func (r *rebuilder) restoreNames(in *mds.InodeRecord, rank wire.Rank) {
	for i, b := range in.Backs {
		at := r.route(place{b.Dir, b.Name})
		if !r.lost(at) || r.inv.records[at] != nil {
			continue
		}
		rec := &mds.DentryRecord{Kind: mds.DentryRemote, Ino: in.Ino, Type: in.Mode & syscall.S_IFMT, At: int32(rank) + 1}
		if n := in.Nest; i == 0 && n != nil {
			rec.Charge = &mds.ChargeRecord{Bytes: n.RBytes, XattrBytes: n.RXattrBytes, Links: n.RLinks, Owners: n.Owners}
		}
		r.add(at, rec)
	}
}

// eachFragment visits the fragments of all directories that have any.
func (r *rebuilder) eachFragment(visit func(whole wire.Ino, from uint64, fragment wire.Ino)) {
	for at, rec := range r.inv.records {
		if from, isFrag := mds.FragNumber(at.name); isFrag {
			visit(at.dir, from, rec.Ino)
		}
	}
	for ino, at := range r.indexed {
		if from, isFrag := mds.FragNumber(at.name); isFrag {
			visit(at.dir, from, ino)
		}
	}
}

// wholeOf returns the directory of a dirfrag.
func (r *rebuilder) wholeOf(dir wire.Ino) wire.Ino {
	found := dir
	r.eachFragment(func(whole wire.Ino, _ uint64, fragment wire.Ino) {
		if fragment == dir {
			found = whole
		}
	})
	return found
}

// route turns a name in a directory into one in the fragment to which it belongs.
func (r *rebuilder) route(at place) place {
	if _, isFrag := mds.FragNumber(at.name); isFrag {
		return at
	}
	routed, best := at, uint64(0)
	r.eachFragment(func(whole wire.Ino, from uint64, fragment wire.Ino) {
		if whole == at.dir && best <= from && from <= mds.FragPlace(at.name) {
			routed.dir, best = fragment, from
		}
	})
	return routed
}

// rebuiltPiece is the number of records in one write.
const rebuiltPiece = 256

// write stores the header last, so that an interrupted repair finds the dirfrag again.
func (r *rebuilder) write(ctx context.Context, dir wire.Ino) error {
	h, made := r.hurt[dir], r.made[dir]
	header := r.headerFor(dir)
	var pairs []wire.KV
	for _, name := range slices.Sorted(maps.Keys(made)) {
		made[name].Version, made[name].Hash = 1, mds.HashName(name)
		pairs = append(pairs, wire.KV{Key: mds.DentryKey(name), Val: mds.EncodeRecord(made[name])})
	}
	var vectors [][]wire.ObjOp
	for piece := range slices.Chunk(pairs, rebuiltPiece) {
		vectors = append(vectors, []wire.ObjOp{{Kind: wire.ObjOmapSet, Pairs: piece}})
	}
	last := []wire.ObjOp{{Kind: wire.ObjCreate}}
	for _, name := range h.badNames {
		if made[name] == nil {
			last = append(last, wire.ObjOp{Kind: wire.ObjOmapRemove, Keys: []string{mds.DentryKey(name)}})
			vectors, last = append(vectors, last), []wire.ObjOp{{Kind: wire.ObjCreate}}
		}
	}
	if h.missing || h.badHeader {
		for _, kv := range mds.HeaderXattrs(&header) {
			last = append(last, setXattr(kv.Key, kv.Val))
		}
	}
	if r.mayLackNames(dir, header) {
		last = append(last, setXattr(incompleteXattr, []byte{1}))
	}
	for _, ops := range append(vectors, last) {
		if _, err := (metaPool{r.live, r.p.MetaPool}).do(ctx, mds.DirObjectName(dir), ops...); err != nil {
			return fmt.Errorf("rebuild directory %v: %w", dir, err)
		}
	}
	return nil
}

// mayLackNames trusts a journaled count of the entries, and otherwise a sound index.
func (r *rebuilder) mayLackNames(dir wire.Ino, rebuilt mds.HeaderRecord) bool {
	if dir != wire.RootIno && dir < wire.FirstFreeIno {
		return false // the names of a system directory mean nothing to users
	}
	if known, journaled := r.inv.headers[dir]; journaled && known.Frags == 0 {
		return rebuilt.Entries < known.Entries
	}
	return r.indexLost
}

// headerFor counts the entries. The rank adds the statistics.
func (r *rebuilder) headerFor(dir wire.Ino) mds.HeaderRecord {
	h := mds.HeaderRecord{Version: 1, Mtime: r.p.Now, Ctime: r.p.Now}
	if whole := r.wholes[dir]; whole != dir {
		h.Of = whole
	}
	count := func(name string, rec *mds.DentryRecord) {
		h.Version = max(h.Version, rec.Version)
		if _, isFrag := mds.FragNumber(name); isFrag {
			h.Frags++
			return
		}
		h.Entries++
		if rec.Type == syscall.S_IFDIR && (dir == wire.RootIno || dir >= wire.FirstFreeIno) {
			h.Subdirs++
		}
	}
	for at, rec := range r.inv.records {
		if at.dir == dir {
			count(at.name, rec)
		}
	}
	for name, rec := range r.made[dir] {
		count(name, rec)
	}
	if _, journaled := r.inv.headers[dir]; journaled {
		h.Version = 0 // the rank's own is newer
	}
	return h
}
