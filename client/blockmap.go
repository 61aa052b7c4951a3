package client

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Limits of a blockMap that is kept for a writer. Beyond them a stat after a write counts again.
const (
	maxMappedObjects  = 1 << 18
	maxWrittenObjects = 1 << 14
)

// blockMap counts the blocks of a file: those that a listing found, and those written since.
type blockMap struct {
	layout  wire.Layout
	bytes   uint64              // exact if nothing is unsure, otherwise an upper bound
	listed  []wire.ListedObject // sorted
	written map[uint64]*objectBlocks
	// unsure are written objects of which it is not known which blocks the listing counted.
	unsure   map[uint64]struct{}
	recounts uint64 // calls of recount
}

// objectBlocks are the blocks of one object that are known to hold data.
type objectBlocks struct {
	bitmap []uint64
	listed uint64 // bytes that are counted besides the bitmap and may overlap it
}

func newBlockMap(layout wire.Layout) *blockMap {
	return &blockMap{layout: layout, written: map[uint64]*objectBlocks{}, unsure: map[uint64]struct{}{}}
}

// object returns the entry of an object, and makes it if there is none.
func (m *blockMap) object(index uint64) *objectBlocks {
	o := m.written[index]
	if o != nil {
		return o
	}
	o = &objectBlocks{bitmap: make([]uint64, m.layout.ObjectSize/blockBytes/64+1)}
	m.written[index] = o
	if i, ok := slices.BinarySearchFunc(m.listed, index, func(l wire.ListedObject, i uint64) int { return cmp.Compare(l.Index, i) }); ok {
		m.doubt(index, m.listed[i].Allocated)
	}
	return o
}

func (m *blockMap) doubt(index, allocated uint64) {
	if m.written[index].listed = allocated; allocated > 0 {
		m.unsure[index] = struct{}{}
	}
}

// addListed counts the next object of a listing.
func (m *blockMap) addListed(l wire.ListedObject) {
	m.bytes += l.Allocated
	if m.written[l.Index] != nil {
		m.doubt(l.Index, l.Allocated)
	}
	if len(m.listed) < maxMappedObjects {
		m.listed = append(m.listed, l)
	}
}

// addData counts the blocks that hold the bytes [off, end) of the file.
func (m *blockMap) addData(off, end uint64) {
	for off < end {
		index, at, n := m.layout.Locate(off)
		m.addToObject(index, at, at+min(n, end-off))
		off += n
	}
}

// addToObject counts the blocks that hold the bytes [off, end) of an object.
func (m *blockMap) addToObject(index, off, end uint64) {
	o := m.object(index)
	for b := off / blockBytes; off < end && b*blockBytes < end; b++ {
		word, bit := &o.bitmap[b/64], uint64(1)<<(b%64)
		m.bytes += uint64(bits.OnesCount64(bit&^*word)) * blockBytes
		*word |= bit
	}
}

// recount makes the objects [from, to) unsure, because they may have lost blocks.
func (m *blockMap) recount(from, to uint64) {
	m.recounts++
	for index := from; index < to; index++ {
		o := m.object(index)
		counted := o.listed
		for _, word := range o.bitmap {
			counted += uint64(bits.OnesCount64(word)) * blockBytes
		}
		clear(o.bitmap)
		m.doubt(index, counted)
	}
}

// resolve replaces what the listing counted for an unsure object by its extents before the file's size.
func (m *blockMap) resolve(index uint64, stored []wire.Extent, size uint64) {
	for _, e := range stored {
		m.addToObject(index, e.Off, min(e.Off+e.Len, m.layout.Below(index, size)))
	}
	o := m.written[index]
	m.bytes -= o.listed
	o.listed = 0
	delete(m.unsure, index)
}

func (m *blockMap) overflowed() bool {
	return len(m.listed) >= maxMappedObjects || len(m.written) >= maxWrittenObjects
}
