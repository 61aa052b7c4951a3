package walk

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mds"
	"github.com/capstan-fs/capstan/wire"
)

// losses are PGs that were given up.
type losses []clustermap.Loss

// closed returns those whose objects have yet to be rebuilt or marked.
func (ls losses) closed() losses {
	return slices.DeleteFunc(slices.Clone(ls), func(l clustermap.Loss) bool { return !l.Closed })
}

func (ls losses) cover(obj wire.ObjectID) bool {
	return slices.ContainsFunc(ls, func(l clustermap.Loss) bool {
		return l.PG.Pool == obj.Pool && clustermap.PGNumOf(obj.Name, l.PGNum) == l.PG.Num
	})
}

func (ls losses) inPool(pool uint32) bool {
	return slices.ContainsFunc(ls, func(l clustermap.Loss) bool { return l.PG.Pool == pool })
}

// indexes yields those of a file's objects below an offset that were in a lost PG.
func (ls losses) indexes(ino wire.Ino, layout wire.Layout, end uint64) func(func(uint64) bool) {
	return func(yield func(uint64) bool) {
		if !ls.inPool(layout.Pool) {
			return
		}
		_, to := layout.Objects(0, end)
		for index := range to {
			if layout.Below(index, end) > 0 && ls.cover(wire.DataObject(layout.Pool, ino, index)) && !yield(index) {
				return
			}
		}
	}
}

func (ls losses) touch(ino wire.Ino, layout wire.Layout, end uint64) bool {
	for range ls.indexes(ino, layout, end) {
		return true
	}
	return false
}

// fileExtent is how far a file may have had data.
type fileExtent struct {
	layout wire.Layout
	size   uint64 // of the live file
	end    uint64 // a writer may have come this far without having reported it

	kept  uint64      // the largest size in a snapshot
	first wire.SnapID // the oldest of those snapshots
	keep  *wire.Keep  // all of them
}

// extentOf returns that of a live file.
func extentOf(in *mds.InodeRecord) fileExtent {
	x := fileExtent{layout: mds.LayoutOf(in), size: in.Size}
	if len(in.Inline) > 0 {
		return fileExtent{layout: x.layout}
	}
	if in.Sparse {
		x.size = min(x.size, in.Reach) // nobody was ever allowed to write beyond that
	}
	x.end = x.size
	for _, r := range in.Ranges {
		x.end = max(x.end, r.Max)
	}
	return x
}

// isUnwrittenClone reports whether a file has never had an object of its own. Cloning counts as one
// truncation, and each write range raises Reach beyond the size.
func isUnwrittenClone(in *mds.InodeRecord, origins []wire.Origin) bool {
	return len(origins) > 0 && in.TruncSeq == 1 && len(in.Ranges) == 0 && in.Reach == in.Size && in.Size == origins[0].Size
}

func (x *fileExtent) addSnapshot(row *wire.Snapshot, size uint64) {
	x.kept, x.keep = max(x.kept, size), keepAlso(x.keep, row)
	x.first = min(cmp.Or(x.first, row.ID), row.ID)
}

// copyID names the objects of a file in one pool. After a move, its snapshots still read those in another.
type copyID struct {
	ino  wire.Ino
	pool uint32
}

func (a copyID) compare(b copyID) int {
	return cmp.Or(cmp.Compare(a.ino, b.ino), cmp.Compare(a.pool, b.pool))
}

// marker finds the files that had objects in lost PGs. It needs about 150 bytes for each.
type marker struct {
	*live
	lost      losses
	files     map[copyID]*fileExtent
	unwritten map[copyID]bool
	unsure    bool // a snapshot could not be read whole
}

// markLost marks what the lost PGs lack of each file, in its snapshots too, and counts those objects.
// If only is not nil, it looks at these live files alone.
func (l *live) markLost(ctx context.Context, prog Progress, lost losses, only map[wire.Ino]bool) (int, error) {
	m := &marker{live: l, lost: lost, files: map[copyID]*fileExtent{}, unwritten: map[copyID]bool{}}
	if err := m.findLive(ctx, prog, only); err != nil {
		return 0, err
	}
	if only == nil {
		if err := m.findInSnapshots(ctx, prog); err != nil {
			return 0, err
		}
	}
	var marked, done atomic.Int64
	copies := slices.DeleteFunc(slices.SortedFunc(maps.Keys(m.files), copyID.compare), func(id copyID) bool { return m.unwritten[id] })
	err := each(ctx, copies, func(ctx context.Context, id copyID) error {
		x := m.files[id]
		for index := range lost.indexes(id.ino, x.layout, max(x.end, x.kept)) {
			if err := m.mark(ctx, id.ino, index, x); err != nil {
				return err
			}
			marked.Add(1)
		}
		l.mu.Lock()
		defer l.mu.Unlock()
		prog("marking lost data", int(done.Add(1)), len(copies))
		return nil
	})
	return int(marked.Load()), err
}

func (m *marker) touches(ino wire.Ino, layout wire.Layout, end uint64, origins []wire.Origin) bool {
	return m.lost.touch(ino, layout, end) ||
		slices.ContainsFunc(origins, func(o wire.Origin) bool { return m.lost.touch(o.Ino, layout, o.Size) })
}

func (m *marker) file(ino wire.Ino, layout wire.Layout) *fileExtent {
	id := copyID{ino, layout.Pool}
	if m.files[id] == nil {
		m.files[id] = &fileExtent{layout: layout}
	}
	return m.files[id]
}

func (m *marker) findLive(ctx context.Context, prog Progress, only map[wire.Ino]bool) error {
	inv, err := m.takeInventory(ctx, prog, func(_ context.Context, _ *inventory, _ place, rec *mds.DentryRecord, _ bool) (bool, error) {
		if !isHomeOf(rec, syscall.S_IFREG) || only != nil && !only[rec.Ino] {
			return false, nil
		}
		origins, _, err := mds.SnapshotsOf(rec.Inode)
		x := extentOf(rec.Inode)
		return m.touches(rec.Ino, x.layout, x.end, origins), err
	})
	if err != nil {
		return err
	}
	for _, rec := range inv.records {
		origins, _, err := mds.SnapshotsOf(rec.Inode)
		if err != nil {
			return err
		}
		now := extentOf(rec.Inode)
		x := m.file(rec.Ino, now.layout)
		x.size, x.end = now.size, now.end
		m.unwritten[copyID{rec.Ino, now.layout.Pool}] = isUnwrittenClone(rec.Inode, origins)
		m.addOrigins(now.layout, origins)
	}
	return nil
}

// addOrigins matters for deleted snapshots, which only their clones still read.
func (m *marker) addOrigins(layout wire.Layout, origins []wire.Origin) {
	for _, o := range origins {
		if row := m.table.Get(o.Snap); row != nil {
			m.file(o.Ino, layout).addSnapshot(row, o.Size)
		}
	}
}

func (m *marker) findInSnapshots(ctx context.Context, prog Progress) error {
	match := func(st *wire.InodeStat) bool {
		return slices.ContainsFunc(m.dataPools(), func(pool uint32) bool { // a later snapshot may have it in any
			layout := st.FileLayout()
			layout.Pool = pool
			return m.touches(st.Ino, layout, st.Attr.Size, st.Origins)
		})
	}
	return m.eachSnapshotFile(ctx, prog, match, func(f snapFile) {
		if f.stat == nil {
			m.unsure = true
			return
		}
		if len(f.stat.InlineData) > 0 {
			return
		}
		m.file(f.stat.Ino, f.stat.FileLayout()).addSnapshot(f.row, f.stat.Attr.Size)
		m.addOrigins(f.stat.FileLayout(), f.stat.Origins)
	})
}

func markStep(size, end uint64) wire.ObjOp {
	return wire.ObjOp{Kind: wire.ObjMarkLost, Off: size, Len: end}
}

// mark gives an absent object the history that the snapshots expect: it was made just before the first
// of them, and shortened or removed after the last. An object that has survived loses nothing, but is
// marked as revived.
func (m *marker) mark(ctx context.Context, ino wire.Ino, index uint64, x *fileExtent) error {
	obj := wire.DataObject(x.layout.Pool, ino, index)
	size, end, kept := x.layout.Below(index, x.size), x.layout.Below(index, x.end), x.layout.Below(index, x.kept)
	var born *wire.Keep
	if id := cmp.Or(x.first, m.table.Last()+1) - 1; id > 0 && !m.unsure {
		born = &wire.Keep{ID: id}
	}
	create := []wire.ObjOp{{Kind: wire.ObjCreate, Excl: true}, markStep(max(size, kept), max(end, kept))}
	err := m.change(ctx, mds.ObjectOp{Obj: obj, Ops: create, Keep: born})
	switch survived := errors.Is(err, syscall.EEXIST); {
	case survived:
		step := markStep(size, end)
		step.Excl = m.lost.closed().cover(obj) // so no client has written it since the loss
		return m.change(ctx, mds.ObjectOp{Obj: obj, Ops: []wire.ObjOp{step}})
	case err != nil || kept <= size:
		return err
	case end == 0:
		return m.change(ctx, mds.ObjectOp{Obj: obj, Ops: []wire.ObjOp{{Kind: wire.ObjRemove}}, Keep: x.keep})
	default:
		shorten := []wire.ObjOp{{Kind: wire.ObjTruncate, Off: size}, markStep(size, end)}
		return m.change(ctx, mds.ObjectOp{Obj: obj, Ops: shorten, Keep: x.keep})
	}
}
