// Package pagebase remembers what the kernel's pages held before a mapping changed them.
//
// The kernel writes a dirty page back whole. If the file changed after the page was read, the bytes
// that the mapping did not touch are stale, and writing them would undo that change. With the base
// of a page, write-back can write just the bytes that differ from it.
//
// The lock of a file's inode guards its File and Chunks. The Cache has its own.
package pagebase

import (
	"iter"
	"sync"
	"sync/atomic"

	"bytes"

	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/internal/base/chain"
)

const (
	// PageSize is the unit of bases. A kernel's larger pages have several.
	PageSize = 4096
	// ChunkSize is the unit of eviction.
	ChunkSize = 32 * PageSize
)

// Epoch numbers the periods in which only this mount can change a file. A base of the present
// epoch is current: it equals the file. Zero is no such period.
type Epoch uint64

type page struct {
	data   *[PageSize]byte // nil: there is no base
	epoch  Epoch
	filled uint64 // File.clock when the kernel last put data into the page
	reader uint32 // the thread whose READ that was
	isRead bool   // it was a READ, not a write
}

var buffers = sync.Pool{New: func() any { return new([PageSize]byte) }}

// zeros is the base of all pages that were read as zeros, as those of a new file are. It never changes.
var zeros = new([PageSize]byte)

// set gives the page a base of data, followed by zeros.
func (p *page) set(data []byte) {
	if data = data[:min(len(data), PageSize)]; bytes.Equal(data, zeros[:len(data)]) {
		p.free()
		p.data = zeros
		return
	}
	if p.data == nil || p.data == zeros {
		p.data = buffers.Get().(*[PageSize]byte)
	}
	clear(p.data[copy(p.data[:], data):])
}

// patch changes a part of the base.
func (p *page) patch(at uint64, part []byte) {
	if p.data == zeros {
		p.data = buffers.Get().(*[PageSize]byte)
		clear(p.data[:])
	}
	copy(p.data[at:], part)
}

func (p *page) free() {
	if p.data != nil && p.data != zeros {
		buffers.Put(p.data)
	}
	p.data = nil
}

// Cache holds the bases of a mount's files in the order of their use. T identifies a file.
type Cache[T any] struct {
	pages, chunks atomic.Int64

	mu  lock.Leaf
	lru chain.List[Chunk[T], *Chunk[T]]
}

// Bytes is the memory that the bases take, or may take once they are all written to.
func (c *Cache[T]) Bytes() int64 {
	const chunkOverhead = 1280
	return c.pages.Load()*PageSize + c.chunks.Load()*chunkOverhead
}

// Oldest returns the chunk that was filled longest ago, or nil, and makes it the newest.
func (c *Cache[T]) Oldest() *Chunk[T] {
	c.mu.Lock()
	defer c.mu.Unlock()
	ch := c.lru.First()
	if ch != nil {
		c.lru.Remove(ch)
		c.lru.Add(ch)
	}
	return ch
}

// File holds the bases of one file.
type File[T any] struct {
	Owner  T
	cache  *Cache[T]
	chunks map[uint64]*Chunk[T] // by offset
	clock  uint64
}

// NewFile returns a file without bases.
func (c *Cache[T]) NewFile(owner T) File[T] { return File[T]{Owner: owner, cache: c} }

// Chunk holds the bases of ChunkSize bytes of a file.
type Chunk[T any] struct {
	File    *File[T]
	Off     uint64
	pages   [ChunkSize / PageSize]page
	touched uint64 // File.clock when it last became the newest
	chain.Links[Chunk[T]]
}

// Current reports whether every base in the chunk equals the file.
func (ch *Chunk[T]) Current(now Epoch) bool {
	for i := range ch.pages {
		if p := &ch.pages[i]; p.data != nil && !p.current(now) {
			return false
		}
	}
	return true
}

func (p *page) current(now Epoch) bool { return now != 0 && p.epoch == now }

// Drop forgets the bases that were filled no later than clock.
func (ch *Chunk[T]) Drop(clock uint64) {
	f, empty := ch.File, true
	for i := range ch.pages {
		switch p := &ch.pages[i]; {
		case p.data == nil:
		case p.filled > clock:
			empty = false
		default:
			p.free()
			*p = page{}
			f.cache.pages.Add(-1)
		}
	}
	if empty && f.chunks[ch.Off] == ch {
		delete(f.chunks, ch.Off)
		f.cache.chunks.Add(-1)
		f.cache.mu.Lock()
		defer f.cache.mu.Unlock()
		f.cache.lru.Remove(ch)
	}
}

// Clock counts the calls of Read and Write.
func (f *File[T]) Clock() uint64 { return f.clock }

// Clear forgets all bases.
func (f *File[T]) Clear() {
	for _, ch := range f.chunks {
		ch.Drop(f.clock)
	}
}

// Split cuts data, which lies at off, along pages.
func Split(off uint64, data []byte) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		for at, rest := off, data; len(rest) > 0; {
			n := min(PageSize-at%PageSize, uint64(len(rest)))
			if !yield(at, rest[:n]) {
				return
			}
			at, rest = at+n, rest[n:]
		}
	}
}

// find returns the base of the page that holds off, or nil.
func (f *File[T]) find(off uint64) *page {
	ch := f.chunks[off-off%ChunkSize]
	if ch == nil || ch.pages[off%ChunkSize/PageSize].data == nil {
		return nil
	}
	return &ch.pages[off%ChunkSize/PageSize]
}

// fill sets the base of the page at off to data, followed by zeros.
func (f *File[T]) fill(off uint64, data []byte, epoch Epoch) *page {
	ch := f.chunks[off-off%ChunkSize]
	if ch == nil {
		if f.chunks == nil {
			f.chunks = map[uint64]*Chunk[T]{}
		}
		ch = &Chunk[T]{File: f, Off: off - off%ChunkSize}
		f.chunks[ch.Off] = ch
		f.cache.chunks.Add(1)
	}
	if ch.touched != f.clock { // once for each Read or Write
		f.cache.mu.Lock()
		if ch.touched != 0 {
			f.cache.lru.Remove(ch)
		}
		f.cache.lru.Add(ch)
		f.cache.mu.Unlock()
		ch.touched = f.clock
	}
	p := &ch.pages[off%ChunkSize/PageSize]
	if p.data == nil {
		f.cache.pages.Add(1)
	}
	p.set(data)
	*p = page{data: p.data, epoch: epoch, filled: f.clock}
	return p
}

// Read records the reply to a thread's READ of n bytes at the start of a page. The kernel pads a
// short reply with zeros.
func (f *File[T]) Read(off uint64, n int, data []byte, epoch Epoch, thread uint32) {
	f.clock++
	for at := 0; at < n; at += PageSize {
		p := f.fill(off+uint64(at), data[min(at, len(data)):], epoch)
		p.reader, p.isRead = thread, true
	}
}

// Write records that the kernel has copied the data of a write into its pages.
func (f *File[T]) Write(off uint64, data []byte, epoch Epoch) {
	f.clock++
	for at, part := range Split(off, data) {
		if len(part) == PageSize {
			f.fill(at, part, epoch)
		} else {
			f.WrittenBack(at, part)
		}
	}
}

// WrittenBack records that the changes in data have reached the file.
func (f *File[T]) WrittenBack(off uint64, data []byte) {
	for at, part := range Split(off, data) {
		if p := f.find(at); p != nil {
			p.patch(at%PageSize, part)
		}
	}
}

// ReadByOther reports whether the page at off was read after clock, and perhaps not by thread.
// Thread 0 is an unknown one.
func (f *File[T]) ReadByOther(off, clock uint64, thread uint32) bool {
	p := f.find(off)
	return p != nil && p.isRead && p.filled > clock && (p.reader != thread || thread == 0)
}

// Outdate records that [off, end) of the file changes without the pages. It reports whether the
// range has a base.
func (f *File[T]) Outdate(off, end uint64) (found bool) {
	outdate := func(ch *Chunk[T]) {
		for i := range ch.pages {
			if at := ch.Off + uint64(i)*PageSize; ch.pages[i].data != nil && at < end && off < at+PageSize {
				ch.pages[i].epoch, found = 0, true
			}
		}
	}
	if (end-off)/ChunkSize > uint64(len(f.chunks)) {
		for _, ch := range f.chunks {
			if ch.Off < end && off < ch.Off+ChunkSize {
				outdate(ch)
			}
		}
		return found
	}
	for at := off - off%ChunkSize; at < end; at += ChunkSize {
		if ch := f.chunks[at]; ch != nil {
			outdate(ch)
		}
	}
	return found
}

// Covers reports whether every page of data at off has a base.
func (f *File[T]) Covers(off uint64, data []byte) bool {
	for at := range Split(off, data) {
		if f.find(at) == nil {
			return false
		}
	}
	return true
}

// All yields the offset and the base of each page that has one.
func (f *File[T]) All(yield func(uint64, *[PageSize]byte) bool) {
	for _, ch := range f.chunks {
		for i, p := range ch.pages {
			if p.data != nil && !yield(ch.Off+uint64(i)*PageSize, p.data) {
				return
			}
		}
	}
}
