// Package blockmap remembers how much of a sparse file is allocated. A count stays valid while the
// client holds Fs or Fx, and the client's own writes are added to it.
package blockmap

import (
	"cmp"
	"math/bits"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

// Limits of a Map that is kept for a writer. Beyond them a stat after a write counts again.
const (
	maxListed  = 1 << 18
	maxWritten = 1 << 14
)

// Map counts the blocks of a file: those that a listing found, and those written since.
type Map struct {
	Layout   wire.Layout
	Bytes    uint64 // exact if nothing is Unsure, otherwise an upper bound
	Recounts uint64 // rises when objects may have lost blocks
	// Unsure are written objects of which it is not known which blocks the listing counted.
	Unsure map[uint64]struct{}

	listed  []wire.ListedObject // sorted
	written map[uint64]*object
}

// object has the blocks of one object that are known to hold data.
type object struct {
	bitmap []uint64
	listed uint64 // bytes that are counted besides the bitmap and may overlap it
}

// New returns an empty map.
func New(layout wire.Layout) *Map {
	return &Map{Layout: layout, written: map[uint64]*object{}, Unsure: map[uint64]struct{}{}}
}

// object returns the entry of an object, and makes it if there is none.
func (m *Map) object(index uint64) *object {
	o := m.written[index]
	if o != nil {
		return o
	}
	o = &object{bitmap: make([]uint64, m.Layout.ObjectSize/extent.BlockBytes/64+1)}
	m.written[index] = o
	byIndex := func(l wire.ListedObject, i uint64) int { return cmp.Compare(l.Index, i) }
	if i, ok := slices.BinarySearchFunc(m.listed, index, byIndex); ok {
		m.doubt(index, m.listed[i].Allocated)
	}
	return o
}

func (m *Map) doubt(index, allocated uint64) {
	m.written[index].listed = allocated
	if allocated > 0 {
		m.Unsure[index] = struct{}{}
	}
}

// AddListed counts the next object of the listing of a file with the given size.
func (m *Map) AddListed(l wire.ListedObject, size uint64) {
	if m.Layout.FileEnd(l.Index, l.Size) > size {
		m.object(l.Index) // a truncation may still be cutting it
	}
	m.Bytes += l.Allocated
	if m.written[l.Index] != nil {
		m.doubt(l.Index, l.Allocated)
	}
	if len(m.listed) < maxListed {
		m.listed = append(m.listed, l)
	}
}

// AddData counts the blocks that hold a range of the file.
func (m *Map) AddData(r extent.Range) {
	for r.Off < r.End {
		index, at, n := m.Layout.Locate(r.Off)
		m.addToObject(index, at, at+min(n, r.Len()))
		r.Off += n
	}
}

func (m *Map) addToObject(index, off, end uint64) {
	o := m.object(index)
	for b := off / extent.BlockBytes; off < end && b*extent.BlockBytes < end; b++ {
		word, bit := &o.bitmap[b/64], uint64(1)<<(b%64)
		m.Bytes += uint64(bits.OnesCount64(bit&^*word)) * extent.BlockBytes
		*word |= bit
	}
}

// recount makes the objects [from, to) unsure, because they may have lost blocks.
func (m *Map) recount(from, to uint64) {
	m.Recounts++
	for index := from; index < to; index++ {
		o := m.object(index)
		counted := o.listed
		for _, word := range o.bitmap {
			counted += uint64(bits.OnesCount64(word)) * extent.BlockBytes
		}
		clear(o.bitmap)
		m.doubt(index, counted)
	}
}

// Resolve replaces the listed count of an unsure object by its extents below the file's size.
func (m *Map) Resolve(index uint64, stored []wire.Extent, size uint64) {
	for _, e := range stored {
		m.addToObject(index, e.Off, min(e.Off+e.Len, m.Layout.Below(index, size)))
	}
	o := m.written[index]
	m.Bytes, o.listed = m.Bytes-o.listed, 0
	delete(m.Unsure, index)
}

// Cache is what is known of a file's allocation, guarded by the inode's lock.
type Cache struct {
	version uint64
	detail  *Map         // only while the file is open for writing
	reads   int          // revalidations without a count
	hole    extent.Range // the last one that was found
	known   bool
	bytes   uint64
}

// Version rises with every change of the file's data.
func (c *Cache) Version() uint64 { return c.version }

// Detail returns the map of the last count, or nil.
func (c *Cache) Detail() *Map { return c.detail }

// Counted keeps a count that began at a version, unless the data has changed since. Only a file that
// is open for writing keeps the detail.
func (c *Cache) Counted(m *Map, version uint64, writing bool) {
	if c.version != version {
		return
	}
	c.detail = m
	if !writing {
		c.KeepTotalOnly()
	}
}

// Revalidated counts a revalidation without a count, and returns how many this version has had.
func (c *Cache) Revalidated() int {
	c.reads++
	return c.reads
}

// Hole is the last one that was found in this version.
func (c *Cache) Hole() extent.Range { return c.hole }

// FoundHole keeps the result of a search that began at a version, unless the data has changed since.
func (c *Cache) FoundHole(r extent.Range, version uint64) {
	if c.version == version {
		c.hole = r
	}
}

// Forget follows a change of the data that the count does not follow.
func (c *Cache) Forget() { *c = Cache{version: c.version + 1} }

// KeepTotalOnly drops what only a writer needs.
func (c *Cache) KeepTotalOnly() {
	c.bytes, c.known = c.Bytes()
	c.detail = nil
}

// Bytes returns the allocated bytes if they are known exactly.
func (c *Cache) Bytes() (n uint64, exact bool) {
	if m := c.detail; m != nil {
		return m.Bytes, len(m.Unsure) == 0
	}
	return c.bytes, c.known
}

// next begins a version, and returns the detail if that can be kept.
func (c *Cache) next() *Map {
	m := c.detail
	c.Forget()
	if m != nil && len(m.listed) < maxListed && len(m.written) < maxWritten {
		c.detail = m
	}
	return c.detail
}

// Wrote adds a write of this client.
func (c *Cache) Wrote(r extent.Range) {
	if m := c.next(); m != nil {
		m.AddData(r)
	}
}

// Punched makes the next count read only the objects [from, to) again.
func (c *Cache) Punched(from, to uint64) {
	if m := c.next(); m != nil {
		m.recount(from, to)
	}
}
