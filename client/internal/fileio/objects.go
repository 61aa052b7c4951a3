package fileio

import (
	"maps"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/blockmap"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// shortRange is the most objects that are all addressed without a listing.
	shortRange = 8
	// objectBatch is how many objects one call addresses at a time.
	objectBatch = 128
	// readsPerCount is after how many revalidations of an unchanged sparse file its blocks are counted,
	// so that the kernel may cache its attributes.
	readsPerCount = 16
)

// CallObjects sends a vector to each of some objects of in. The result for an absent one is nil.
func (f *Files) CallObjects(o *op.Op, in *inode.Inode, indexes []uint64, vector func(index uint64) []wire.ObjOp) ([][]wire.ObjResult, error) {
	in.Inline.Forbid() // it may write
	requests, mutates := make([]objio.Request, len(indexes)), false
	for i, index := range indexes {
		requests[i] = objio.Request{Object: in.Object(index), Ops: vector(index)}
		mutates = mutates || slices.ContainsFunc(requests[i].Ops, func(op wire.ObjOp) bool { return op.Kind.Mutates() })
	}
	batch, err := f.Store.Call(o, in.Ino, requests)
	if err == nil {
		return batch.Results, nil
	}
	if mutates && (!op.Fired(batch.Done) || !batch.Failed()) { // the wait has ended early
		f.Data.Outlive(in, batch, in.Blocks.Forget)
	}
	return nil, err
}

// listObjects returns the first existing objects with indexes in [from, to), up to about perPG of each PG.
func (f *Files) listObjects(o *op.Op, in *inode.Inode, from, to uint64, perPG uint32) (wire.ObjListing, error) {
	if to-from > shortRange {
		res, err := f.CallObjects(o, in, []uint64{from}, func(uint64) []wire.ObjOp { return wire.ListObjects(from, to, perPG) })
		if err == nil && res[0] != nil {
			return wire.DecodeListing(res[0], from, to)
		} else if err != nil && err != syscall.EINVAL && err != syscall.EOPNOTSUPP { // an older OSD cannot list
			return wire.ObjListing{}, err
		}
	}
	l := wire.ObjListing{Next: min(to, from+objectBatch)}
	res, err := f.CallObjects(o, in, indexRange(from, l.Next), func(uint64) []wire.ObjOp { return []wire.ObjOp{{Kind: wire.ObjStat}} })
	for i, r := range res {
		if len(r) > 0 {
			l.Objects = append(l.Objects, wire.ListedObject{Index: from + uint64(i), Size: r[0].Size, Allocated: r[0].Allocated})
		}
	}
	return l, err
}

// objectsWithData returns the first indexes in [from, to) whose objects may hold data, and where to go on.
func (f *Files) objectsWithData(o *op.Op, in *inode.Inode, from, to uint64, perPG uint32) (indexes []uint64, next uint64, err error) {
	if to-from <= shortRange {
		return indexRange(from, to), to, nil
	}
	l, err := f.listObjects(o, in, from, to, perPG)
	for _, obj := range l.Objects {
		indexes = append(indexes, obj.Index)
	}
	return indexes, l.Next, err
}

func indexRange(from, to uint64) (indexes []uint64) {
	for i := from; i < to; i++ {
		indexes = append(indexes, i)
	}
	return indexes
}

// extentsOf decodes the result of ObjExtents.
func extentsOf(res []wire.ObjResult) ([]wire.Extent, error) {
	if len(res) == 0 {
		return nil, nil
	}
	return wire.Extents(res[0].Data)
}

// BlockCount is st_blocks as of one call, which may be too short-lived for the cache. An answer without
// a count shows the whole size as allocated and is not cached, so st_blocks is never below the data.
type BlockCount struct {
	blocks, size uint64
	counted      bool
}

// Apply puts the count into an answer that has none from the cache. What the file has grown by during
// the count is taken as data.
func (n BlockCount) Apply(a inode.Attr) inode.Attr {
	if n.counted && a.TTL == 0 {
		a.Blocks = n.blocks
		if a.Size > n.size {
			a.Blocks += extent.Between(n.size, a.Size).Space() / 512
		}
	}
	return a
}

// CountBlocks finds st_blocks of a sparse file whose size is current. Without forStat the answer only
// precedes a read or a seek, and the OSDs are asked rarely.
func (f *Files) CountBlocks(o *op.Op, in *inode.Inode, forStat bool) (none BlockCount, err error) {
	b, size := &in.Blocks, in.StatSize() // what a paused writer has buffered is stored before the count
	if !in.IsFile() || !in.Attr.Sparse || in.Layout.ObjectSize == 0 {
		return none, nil
	}
	if n, exact := in.BlockCount(); exact {
		return BlockCount{n, size, true}, nil
	}
	if !forStat {
		if b.Revalidated() < readsPerCount || !in.Knows(wire.MaskFile) || in.MayHaveDirtyHoles() {
			return none, nil
		}
	}
	if err := f.collectWrites(o, in); err != nil {
		return none, err
	}
	view, hadCap := viewOf(in), in.Cap.ID() != 0
	m, version, cacheable := b.Detail(), b.Version(), in.Knows(wire.MaskFile)
	if cacheable {
		size = in.Attr.Size
	}
	if m == nil || !cacheable {
		m = blockmap.New(in.Layout)
		err = f.listBlocks(o, in, m, size)
	}
	if err == nil {
		err = f.resolveBlocks(o, in, m, size)
	}
	// The file need not be open, so the client may have released its cap to let the file move.
	if released := hadCap && in.Cap.ID() == 0; err == nil && (released || !view.current()) {
		return none, nil
	}
	if err == nil && cacheable {
		b.Counted(m, version, in.Use.Opens().Write > 0)
	}
	return BlockCount{m.Bytes / 512, size, true}, err
}

// collectWrites gets all data of in to where it is counted: to this client's buffer or to the OSDs.
func (f *Files) collectWrites(o *op.Op, in *inode.Inode) error {
	if in.MayHaveDirtyHoles() {
		holes, reads := in.Kernel.Holes.ToFlush()
		if err := f.Kernel.WriteBack(o, in, holes); err != nil {
			return err
		}
		in.Kernel.Holes.Flushed(reads)
	}
	// Another host reports its size without giving up Fb. Each of these bits excludes that Fb.
	if in.Cap.Issued()&(caps.FileShared|caps.FileExcl|caps.FileRd|caps.FileWr|caps.FileBuffer) != 0 && in.Usable() {
		return nil
	}
	return f.Caps.Need(o, in, nil, caps.FileRd)
}

// listBlocks adds to m what is buffered and what the OSDs have.
func (f *Files) listBlocks(o *op.Op, in *inode.Inode, m *blockmap.Map, size uint64) error {
	for _, e := range in.Buffer.All() {
		m.AddData(extent.At(e.Off, len(e.Data)))
	}
	for from, to := m.Layout.Objects(0, size); from < to; {
		l, err := f.listObjects(o, in, from, to, wire.MaxListed)
		if err != nil {
			return err
		}
		for _, obj := range l.Objects {
			m.AddListed(obj, size)
		}
		from = l.Next
	}
	return nil
}

// resolveBlocks reads the extents of the objects whose count is unsure.
func (f *Files) resolveBlocks(o *op.Op, in *inode.Inode, m *blockmap.Map, size uint64) error {
	all := func(uint64) []wire.ObjOp { return objio.On(wire.ObjExtents, extent.At(0, int(m.Layout.ObjectSize))) }
	for indexes := range slices.Chunk(slices.Sorted(maps.Keys(m.Unsure)), objectBatch) {
		recounts := m.Recounts
		results, err := f.CallObjects(o, in, indexes, all)
		if err != nil || m.Recounts != recounts { // after a punch meanwhile, the upper bound stays
			return err
		}
		for i, res := range results {
			stored, err := extentsOf(res)
			if err != nil {
				return err
			}
			m.Resolve(indexes[i], stored, size)
		}
	}
	return nil
}
