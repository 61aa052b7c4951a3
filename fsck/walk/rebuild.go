package walk

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/fsck/internal/guess"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// A damaged dirfrag is rebuilt in place while the ranks run. That is safe because only records are
// written that no rank can read, and that no journal has. A rank that has one cached prefers its own.
// The names come from the index, from the back-pointers of hard-linked files and from the subtree tables.

// lostTarget is the target of the symbolic link that stands for a file of which only the name is left.
const lostTarget = "this file was lost; see capstan damage ls"

func markIncomplete() wire.ObjOp {
	return setXattr(lostdata.IncompleteXattr, []byte{byte(lostdata.MayLackNames)})
}

// isSystemDir reports whether the names of a directory mean nothing to users.
func isSystemDir(dir wire.Ino) bool { return dir != wire.RootIno && dir < wire.FirstFreeIno }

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

	indexed map[wire.Ino]place       // inodes whose primary dentry was lost
	wholes  map[wire.Ino]wire.Ino    // the directory of each hurt dirfrag
	layouts map[wire.Ino]wire.Layout // of the directories that have one, or that were asked for theirs
	data    map[wire.Ino]*guess.Evidence
	made    map[wire.Ino]map[string]*mds.DentryRecord
	left    map[wire.Ino]string // why a dirfrag needs an offline repair
}

// lost reports whether the record of a place is among those to rebuild.
func (r *rebuilder) lost(at place) bool {
	h := r.hurt[at.dir]
	if _, journaled := r.inv.journaled[at]; h == nil || journaled {
		return false
	}
	return h.missing || h.partial || h.badHeader || slices.Contains(h.badNames, at.name)
}

// rebuildDirs returns the dirfrags that it has written, and why it has left others.
func (l *live) rebuildDirs(ctx context.Context, prog Progress, inv *inventory, hurt map[wire.Ino]*hurtDir, indexLost bool) ([]wire.Ino, map[wire.Ino]string, error) {
	r := &rebuilder{live: l, prog: prog, inv: inv, hurt: hurt, indexLost: indexLost, indexed: map[wire.Ino]place{}, wholes: map[wire.Ino]wire.Ino{},
		layouts: map[wire.Ino]wire.Layout{}, data: map[wire.Ino]*guess.Evidence{},
		made: map[wire.Ino]map[string]*mds.DentryRecord{}, left: map[wire.Ino]string{}}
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
	below := map[wire.Ino]map[wire.Ino]string{} // the entries of other directories without an object
	err := each(ctx, r.inv.indexes, func(ctx context.Context, n uint64) error {
		return r.inv.meta.pages(ctx, mds.IndexObjectOf(n), func(p page) error {
			mu.Lock()
			defer mu.Unlock()
			for _, kv := range p.pairs {
				ino, valid := mds.IndexedIno(kv.Key)
				entry, err := mds.DecodeIndex(kv.Val)
				switch at := (place{entry.Dir, entry.Name}); {
				case !valid || err != nil || at.dir.IsStrayDir():
				case r.lost(at):
					r.indexed[ino] = at
				case !r.hasObject(at.dir):
					if below[at.dir] == nil {
						below[at.dir] = map[wire.Ino]string{}
					}
					below[at.dir][ino] = at.name
				}
			}
			return nil
		})
	})
	r.addNested(below)
	return err
}

func (r *rebuilder) hasObject(dir wire.Ino) bool {
	_, stored := slices.BinarySearch(r.inv.dirs, dir)
	return stored
}

// addNested adds the directories that have lost their objects as well as their entries. The inventory
// cannot know of those, but the index or a journal has their contents.
func (r *rebuilder) addNested(below map[wire.Ino]map[wire.Ino]string) {
	unnamed := slices.Collect(maps.Keys(r.indexed))
	for _, rank := range rankNumbers(r.p) {
		if r.hurt[wire.BaseDir(rank)] != nil {
			_, inos := mds.SystemDirs(rank)
			unnamed = append(unnamed, inos...)
		}
	}
	for i := 0; i < len(unnamed); i++ {
		dir := unnamed[i]
		_, named := r.inv.objectless[dir]
		_, journaled := r.inv.headers[dir]
		isDir := below[dir] != nil || journaled || dir < wire.FirstFreeIno
		if !isDir || named || len(r.inv.homes[dir]) > 0 || r.hurt[dir] != nil || r.hasObject(dir) {
			continue
		}
		r.hurt[dir] = &hurtDir{missing: true}
		for ino, name := range below[dir] {
			if at := (place{dir, name}); r.lost(at) {
				r.indexed[ino] = at
				unnamed = append(unnamed, ino)
			}
		}
	}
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
		return sought || linksThere || isFrag || hasDirLayout(rec) || r.hurt[at.dir] != nil, nil
	})
	if err != nil {
		return err
	}
	for _, rec := range r.inv.records {
		if rec.Kind == mds.DentryHome {
			delete(r.indexed, rec.Ino)
		}
		if hasDirLayout(rec) {
			r.layouts[rec.Ino] = mds.LayoutOf(rec.Inode)
		}
	}
	maps.DeleteFunc(r.indexed, func(_ wire.Ino, at place) bool { return !r.lost(at) || r.inv.records[at] != nil })
	return nil
}

func hasDirLayout(rec *mds.DentryRecord) bool {
	return isHomeOf(rec, syscall.S_IFDIR) && mds.LayoutOf(rec.Inode).ObjectSize != 0
}

// inheritedLayout returns that of new files in a dirfrag. It is zero if none is set, or damage hides it.
func (r *rebuilder) inheritedLayout(ctx context.Context, dir wire.Ino) wire.Layout {
	if layout, known := r.layouts[dir]; known || dir < wire.FirstFreeIno {
		return layout
	}
	r.layouts[dir] = wire.Layout{} // which also ends a loop
	at, lost := r.indexed[dir]
	if !lost {
		home, err := r.inv.home(ctx, dir)
		if err != nil {
			return wire.Layout{}
		}
		at = home.place
	}
	if at.dir.IsLinksDir() {
		at = r.inv.exports[dir].place
	}
	r.layouts[dir] = r.inheritedLayout(ctx, at.dir)
	return r.layouts[dir]
}

func (r *rebuilder) listData(ctx context.Context) error {
	if len(r.indexed) == 0 {
		return nil
	}
	for ino := range r.indexed {
		r.data[ino] = &guess.Evidence{}
	}
	var mu sync.Mutex
	for _, pool := range r.dataPools() {
		err := r.List(ctx, pool, func(objs []wire.PGObject, done, total int) {
			mu.Lock()
			defer mu.Unlock()
			for _, o := range objs {
				ino, index, isData := wire.ParseDataObject(o.Name)
				if e := r.data[ino]; isData && e != nil {
					e.Objects = append(e.Objects, guess.Object{Index: index, Size: o.Size, Pool: pool})
				}
			}
			r.prog("listing data", done, total)
		})
		if err != nil {
			return err
		}
	}
	return r.gatherEvidence(ctx, r.data)
}

func (l *live) dataPools() []uint32 { return append([]uint32{l.p.DataPool}, l.p.AddedPools...) }

func (r *rebuilder) add(at place, rec *mds.DentryRecord) {
	if r.made[at.dir] == nil {
		r.made[at.dir] = map[string]*mds.DentryRecord{}
	}
	r.made[at.dir][at.name] = rec
}

func (r *rebuilder) makeRecords(ctx context.Context) error {
	for _, ino := range slices.Sorted(maps.Keys(r.indexed)) {
		at, in := r.indexed[ino], r.inodeFor(ino)
		if at.dir.IsLinksDir() && !r.restoreSubtreeRoot(in) && !r.restoreLinks(in) {
			continue
		}
		if in.Mode&syscall.S_IFMT == syscall.S_IFREG {
			r.restoreData(ctx, in, at.dir)
		}
		r.add(at, homeEntry(in))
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
	switch e := r.data[ino]; {
	case r.hasObject(ino) || r.hurt[ino] != nil:
		in.Mode = syscall.S_IFDIR
	case e != nil && len(e.Objects) > 0:
		in.Mode = syscall.S_IFREG
	default: // it was empty, inline or no regular file
		in.Mode, in.Target, in.Size = syscall.S_IFLNK|0o777, lostTarget, uint64(len(lostTarget))
	}
	return in
}

// restoreData gives a regular file a layout and a size, and marks it unless its objects bear those out.
func (r *rebuilder) restoreData(ctx context.Context, in *mds.InodeRecord, dir wire.Ino) {
	e := r.data[in.Ino]
	if len(in.Backs) > 0 {
		dir = in.Backs[0].Dir
	}
	e.Inherited = r.inheritedLayout(ctx, dir)
	layout := e.Layout(wire.PlainLayout(r.p.DataPool, r.p.ObjectSize))
	mds.SetLayout(in, layout)
	in.Size = e.End(layout)
	if in.Nest != nil {
		e.Counted = &in.Nest.RBytes
		in.Size = max(in.Size, *e.Counted)
	}
	in.Reach = in.Size
	in.Sparse = true
	guess.SetDoubt(in, e.Doubt())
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
		if in.Mode&syscall.S_IFMT != rec.Type { // the names say what it was
			in.Mode, in.Target, in.Size = rec.Type, "", 0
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
		last = append(last, markIncomplete())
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
	if isSystemDir(dir) {
		return false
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
