package client

import (
	"bytes"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// st_blocks of a file that may have holes is counted at the OSDs. The count stays valid while this
// client holds Fs or Fx, and its own writes are added to it. An answer without a count shows the whole
// size as allocated and is not cached, so st_blocks is never below the data.

// readsPerCount is after how many revalidations of an unchanged file its blocks are counted, so that
// the kernel may cache its attributes.
const readsPerCount = 16

// blockCache is what is known of the allocation of a sparse file.
type blockCache struct {
	version uint64 // rises with every change of the file's data
	known   bool
	bytes   uint64
	detail  *blockMap // only while the file is open for writing
	reads   int       // revalidations without a count

	holeFrom, holeTo uint64 // the last hole that was found

	// A page that the kernel has read from a hole may be dirtied through a mapping without notice.
	holePages, holePagesFlushed uint64
	holePageRange               byteRange // covers those that were not flushed
}

// forget is called when the data has changed in a way that the count does not follow.
func (b *blockCache) forget() {
	*b = blockCache{version: b.version + 1, holePages: b.holePages, holePagesFlushed: b.holePagesFlushed, holePageRange: b.holePageRange}
}

// keepTotalOnly drops what only a writer needs.
func (b *blockCache) keepTotalOnly() {
	if m := b.detail; m != nil {
		b.known, b.bytes, b.detail = len(m.unsure) == 0, m.bytes, nil
	}
}

func (b *blockCache) hasHolePages() bool { return b.holePages > b.holePagesFlushed }

// noteWritten adds a write of this client to the count.
func (in *Inode) noteWritten(off, end uint64) {
	m := in.blocks.detail
	in.blocks.forget()
	in.c.reads.written(in, byteRange{off, end})
	if m != nil && !m.overflowed() {
		m.addData(off, end)
		in.blocks.detail = m
	}
}

// notePunched has the next stat count only the objects of r again. That needs a punch that
// was undisturbed: the blocks of a concurrent write may not be at the OSDs yet.
func (in *Inode) notePunched(r byteRange, undisturbed bool) {
	m := in.blocks.detail
	in.blocks.forget()
	if from, to := in.layout.Objects(r.off, r.end); m != nil && undisturbed && !m.overflowed() && to-from <= shortRange {
		m.recount(from, to)
		in.blocks.detail = m
	}
}

func (in *Inode) mayHaveDirtyHoles() bool { return in.opens.rw > 0 && in.blocks.hasHolePages() }

// cachedBlocks returns st_blocks of a sparse file if it is known exactly.
func (c *Client) cachedBlocks(in *Inode) (blocks uint64, ok bool) {
	b := &in.blocks
	switch {
	case c.mayAttr(in, wire.MaskFile) == NoRight || in.mayHaveDirtyHoles():
		return 0, false
	case b.detail != nil:
		return b.detail.bytes / 512, len(b.detail.unsure) == 0
	}
	return b.bytes / 512, b.known
}

// blockCount is st_blocks as of one call, which may be too short-lived for the cache.
type blockCount struct {
	blocks  uint64
	size    uint64
	counted bool
}

// apply puts the count into an answer that has none from the cache. What the file has grown by during
// the count is taken as data.
func (n blockCount) apply(a Attr) Attr {
	if n.counted && a.TTL == 0 {
		a.Blocks = n.blocks
		if a.Size > n.size {
			a.Blocks += blockSpan(n.size, a.Size) / 512
		}
	}
	return a
}

// countBlocks finds st_blocks of a sparse file whose size is current. Without forStat the answer only
// precedes a read or a seek, and the OSDs are asked rarely. The lock may be dropped.
func (c *Client) countBlocks(k *Caller, in *Inode, forStat bool) (blockCount, error) {
	b := &in.blocks
	if !in.isReg() || !in.attr.Sparse || in.layout.ObjectSize == 0 {
		return blockCount{}, nil
	}
	if n, ok := c.cachedBlocks(in); ok {
		return blockCount{n, in.attr.Size, true}, nil
	}
	if !forStat {
		if b.reads++; b.reads < readsPerCount || c.mayAttr(in, wire.MaskFile) == NoRight || in.mayHaveDirtyHoles() {
			return blockCount{}, nil
		}
	}
	size := in.attr.Size
	if err := c.collectWrites(k, in); err != nil {
		return blockCount{}, err
	}
	m, version := b.detail, b.version
	cacheable := c.mayAttr(in, wire.MaskFile) != NoRight
	if cacheable {
		size = in.attr.Size
	}
	if m == nil || !cacheable {
		m = newBlockMap(in.layout)
		if err := c.listBlocks(k, in, m, size); err != nil {
			return blockCount{}, err
		}
	}
	if err := c.resolveBlocks(k, in, m, size); err != nil {
		return blockCount{}, err
	}
	if cacheable && b.version == version {
		if b.detail = m; in.opens.wr == 0 {
			b.keepTotalOnly()
		}
	}
	return blockCount{m.bytes / 512, size, true}, nil
}

// collectWrites gets all data of in to where it is counted: to this client's buffer or to the OSDs.
func (c *Client) collectWrites(k *Caller, in *Inode) error {
	if b := &in.blocks; in.mayHaveDirtyHoles() {
		read := b.holePages
		k.why = reason{kind: waitKernel, ino: in.ino}
		if err := c.await(k, c.dropPages(in, b.holePageRange)); err != nil {
			return err
		}
		b.holePagesFlushed = max(b.holePagesFlushed, read)
	}
	// A writer tells the rank the size without giving up Fb. Each of these bits excludes its Fb.
	const exclusive = caps.FileShared | caps.FileExcl | caps.FileRd | caps.FileWr | caps.FileBuffer
	if in.cap.issued&exclusive != 0 && in.usable() {
		return nil
	}
	return c.need(k, in, nil, caps.FileRd, false)
}

// listBlocks adds to m what is buffered and what the OSDs have.
func (c *Client) listBlocks(k *Caller, in *Inode, m *blockMap, size uint64) error {
	if in.buf != nil {
		for _, ob := range in.buf.objs {
			for _, e := range slices.Concat(ob.dirty, ob.fly) {
				m.addToObject(ob.idx, e.off, e.end())
			}
		}
	}
	for from, to := m.layout.Objects(0, size); from < to; {
		l, err := c.listObjects(k, in, from, to, wire.MaxListed)
		if err != nil {
			return err
		}
		for _, o := range l.Objects {
			if m.layout.FileEnd(o.Index, o.Size) > size {
				m.object(o.Index) // a truncation may still be cutting it
			}
			m.addListed(o)
		}
		from = l.Next
	}
	return nil
}

// resolveBlocks reads the extents of the objects whose count is unsure.
func (c *Client) resolveBlocks(k *Caller, in *Inode, m *blockMap, size uint64) error {
	extents := func(uint64) []wire.ObjOp {
		return []wire.ObjOp{{Kind: wire.ObjExtents, Len: uint64(m.layout.ObjectSize)}}
	}
	for indexes := range slices.Chunk(slices.Sorted(maps.Keys(m.unsure)), objectBatch) {
		recounts := m.recounts
		results, err := c.callObjects(k, in, indexes, extents)
		if err != nil || m.recounts != recounts { // after a punch meanwhile, the upper bound stays
			return err
		}
		for i, res := range results {
			var stored []wire.Extent
			if len(res) > 0 {
				if stored, err = wire.Extents(res[0].Data); err != nil {
					return err
				}
			}
			m.resolve(indexes[i], stored, size)
		}
	}
	return nil
}

var zeroBlock [blockBytes]byte

// notePages looks for holes in what the kernel is about to get for its page cache. It takes the lock.
func (c *Client) notePages(in *Inode, off uint64, data []byte) {
	for block := range slices.Chunk(data, blockBytes) {
		if bytes.Equal(block, zeroBlock[:len(block)]) {
			c.noteHolePage(in, byteRange{off, off + uint64(len(data))})
			return
		}
	}
}

func (c *Client) noteHolePage(in *Inode, r byteRange) {
	c.mu.Lock()
	before := in.mayHaveDirtyHoles()
	if in.attr.Sparse || c.mayAttr(in, wire.MaskFile) == NoRight {
		b := &in.blocks
		if b.hasHolePages() {
			r = byteRange{min(r.off, b.holePageRange.off), max(r.end, b.holePageRange.end)}
		}
		b.holePageRange = r
		b.holePages++
	}
	n, outdated := c.notifier, !before && in.mayHaveDirtyHoles() && in.attrUntil > c.now()
	c.mu.Unlock()
	if outdated && n != nil {
		n.Attrs(in.ino)
	}
}
