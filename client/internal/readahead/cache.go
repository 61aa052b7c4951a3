// Package readahead holds what was read ahead, and what handles without the kernel's pages have read.
// It keeps data of open and prefetched files, and never bytes that are also in the write buffer.
package readahead

import (
	"slices"
	"sort"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/pipe"
	"github.com/capstan-fs/capstan/internal/base/chain"
	"github.com/capstan-fs/capstan/msgr"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// MaxBytes limits the cache on a short link, unless dirty_max is less.
	MaxBytes      = 64 << 20
	maxChunk      = 1 << 20
	chunkOverhead = 512
)

// Cache has the chunks of all files. Its lock guards the bookkeeping of Files and Streams too.
type Cache struct {
	Now   func() int64 // needed with Spare
	Spare int64        // memory beyond the limit that a fast or long link may take

	memory atomic.Int64 // includes dropped chunks that are still in use

	mu      lock.Leaf
	lru     chain.List[Chunk, *Chunk]
	streams streamCount
	pipe    pipe.Meter
}

// File is the cached part of one version of a file's data.
type File struct {
	version uint64
	chunks  []*Chunk // disjoint and sorted
}

// Chunk is the result of one read of an object. Its buffer is reused after the last release.
type Chunk struct {
	extent.Range // in the file
	chain.Links[Chunk]
	Pooled bool // the reply's buffer is to be recycled

	Done   chan struct{} // publishes Failed and data
	Failed bool
	data   []byte // short if a hole follows

	cache  *Cache
	file   *File
	served uint64 // bytes
	began  int64
	alone  bool // no other fetch was in flight then
	refs   atomic.Int32
}

// chunkMemory follows msgr.Buffer, which rounds up to a power of two.
func chunkMemory(r extent.Range) int64 {
	return int64(ceilPowerOfTwo(max(r.Len(), extent.BlockBytes))) + chunkOverhead
}

func (ch *Chunk) release() {
	if ch.refs.Add(-1) > 0 {
		return
	}
	ch.cache.memory.Add(-chunkMemory(ch.Range))
	if ch.Pooled {
		msgr.Recycle(ch.data)
	}
}

// Fetched takes the outcome of the chunk's read. It needs no inode's lock.
func (ch *Chunk) Fetched(errno uint32, res []wire.ObjResult, err error) {
	ch.Failed = err != nil || errno != 0 && errno != uint32(syscall.ENOENT)
	if err == nil && errno == 0 && len(res) > 0 {
		ch.data = res[0].Data
	}
	if c := ch.cache; c.Spare > 0 {
		now := c.Now()
		c.mu.Lock()
		if ch.Failed {
			c.pipe.Fail()
		} else {
			c.pipe.End(len(ch.data), ch.began, now, ch.alone)
		}
		c.mu.Unlock()
	}
	close(ch.Done)
	ch.release()
}

// part returns the stored bytes of r, from where r and the chunk both have begun.
func (ch *Chunk) part(r extent.Range) []byte {
	end := min(min(r.End, ch.End)-ch.Off, uint64(len(ch.data)))
	return ch.data[min(max(r.Off, ch.Off)-ch.Off, end):end:end]
}

// overlapping returns the bounds of the chunks that have bytes of r.
func (f *File) overlapping(r extent.Range) (i, j int) {
	return sort.Search(len(f.chunks), func(i int) bool { return f.chunks[i].End > r.Off }),
		sort.Search(len(f.chunks), func(i int) bool { return f.chunks[i].Off >= r.End })
}

func (f *File) drop(r extent.Range) {
	i, j := f.overlapping(r)
	for _, ch := range f.chunks[i:j] {
		ch.cache.lru.Remove(ch)
		ch.release()
	}
	f.chunks = slices.Delete(f.chunks, i, j)
}

// extraAhead is what the link needs in flight. The cache grows by twice as much.
func (c *Cache) extraAhead() int64 { return min(c.pipe.Capacity(), c.Spare/2) }

// add returns an empty chunk for the caller to fetch, or nil if chunks in use leave no room.
func (c *Cache) add(f *File, r extent.Range, limit, now int64) *Chunk {
	limit += 2 * c.extraAhead()
	for c.memory.Load()+chunkMemory(r) > limit {
		oldest := c.lru.First()
		if oldest == nil || oldest.refs.Load() > 1 {
			return nil
		}
		oldest.file.drop(oldest.Range)
	}
	ch := &Chunk{Range: r, cache: c, file: f, Done: make(chan struct{}), began: now}
	ch.alone = c.Spare > 0 && c.pipe.Begin(now)
	ch.refs.Store(2) // the cache and the fetch
	c.lru.Add(ch)
	c.memory.Add(chunkMemory(r))
	i, _ := f.overlapping(r)
	f.chunks = slices.Insert(f.chunks, i, ch)
	return ch
}

// Drop forgets a range of f, which may be nil. The rest stays valid over versions further versions
// of the data: a write of this client makes one.
func (c *Cache) Drop(f *File, r extent.Range, versions uint64) {
	if f != nil {
		c.mu.Lock()
		defer c.mu.Unlock()
		f.version += versions
		f.drop(r)
	}
}

// End follows the close of a stream's handle.
func (c *Cache) End(s *Stream) {
	if s.counted != 0 {
		c.mu.Lock()
		defer c.mu.Unlock()
		if s.counted == c.streams.second {
			c.streams.now--
		}
	}
}

// Loan lets a read return the client's own memory instead of a copy. The bytes must not be changed,
// nor be used after Return.
type Loan struct {
	chunk  *Chunk
	joined []byte
}

// Adopt makes Return recycle a buffer that came from msgr.Buffer.
func (l *Loan) Adopt(buffer []byte) { l.joined = buffer }

// Return ends the loan, which can then serve another read.
func (l *Loan) Return() {
	if l.chunk != nil {
		l.chunk.release()
	}
	if l.joined != nil {
		msgr.Recycle(l.joined)
	}
	*l = Loan{}
}

// Bytes returns the data of r from the fetched chunks. Without a loan it is the caller's.
func (p *Plan) Bytes(r extent.Range, l *Loan) (out []byte) {
	switch n := int(r.Len()); {
	case l == nil:
		out = make([]byte, n)
	case len(p.Chunks[0].part(r)) == n:
		l.chunk = p.Chunks[0]
		l.chunk.refs.Add(1)
		return l.chunk.part(r)
	default:
		l.joined = msgr.Buffer(n)
		out = l.joined
	}
	for _, ch := range p.Chunks {
		to := out[max(ch.Off, r.Off)-r.Off : min(ch.End, r.End)-r.Off]
		clear(to[copy(to, ch.part(r)):])
	}
	return out
}
