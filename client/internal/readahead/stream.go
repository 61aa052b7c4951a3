package readahead

import (
	"math/bits"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// plainWindow is how far a handle reads ahead, unless two stripes are longer or the link needs more.
	plainWindow = 8 << 20
	// kernelWindow is the least that the kernel reads ahead itself, in two requests that may overtake
	// each other.
	kernelWindow = 256 << 10
)

// Stream follows the sequential reads of one handle.
type Stream struct {
	next    uint64 // where the last read ended
	run     uint64 // bytes read in sequence
	ahead   uint64 // read-ahead was started up to here
	counted int64  // see streamCount
}

// advance notes a read and returns what to read ahead. The window grows with the run, so a reader
// that stops has wasted a bounded share.
func (s *Stream) advance(r extent.Range, slack, maxWindow uint64) extent.Range {
	if r.Off+slack < s.next || r.Off > s.next+slack {
		*s = Stream{counted: s.counted}
	}
	before := s.run
	s.next, s.run = max(s.next, r.End), s.run+r.Len()
	window := min(2*before, maxWindow)
	if before <= slack || window < extent.BlockBytes || s.ahead >= r.End+window {
		return extent.Range{}
	}
	from := max(s.ahead, r.End)
	s.ahead = roundUp(r.End+window, min(ceilPowerOfTwo(window), maxChunk))
	return extent.Between(from, s.ahead)
}

func ceilPowerOfTwo(n uint64) uint64 { return 1 << bits.Len64(n-1) }
func roundUp(n, unit uint64) uint64  { return (n + unit - 1) / unit * unit }

// streamCount estimates how many handles read ahead: those that did in this or the last second.
type streamCount struct {
	second    int64
	now, last int
}

func (n *streamCount) note(s *Stream, now int64) int {
	if second := now/int64(time.Second) + 1; second != n.second {
		n.second, n.now, n.last = second, 0, n.now
	}
	if s.ahead > 0 && s.counted != n.second {
		s.counted = n.second
		n.now++
	}
	return max(n.now, n.last, 1)
}

// Read describes a read within the size of a file.
type Read struct {
	extent.Range
	Layout   wire.Layout
	Size     uint64
	Version  uint64                  // of the file's data
	Page     bool                    // the kernel keeps the result in its pages
	Buffered func(extent.Range) bool // reports whether the write buffer has a byte of a range
	Limit    int64                   // of the cache
	Now      int64
}

// Plan is how to serve a read. The caller starts the fetches, and calls Release.
type Plan struct {
	Chunks  []*Chunk // that cover the read; none: the caller must read the objects itself
	Fetches []*Chunk
}

// Release ends the use of the plan's chunks.
func (p *Plan) Release() {
	for _, ch := range p.Chunks {
		ch.release()
	}
}

// Plan adds chunks for a read and for what is likely to follow it. It creates *file if needed.
func (c *Cache) Plan(file **File, s *Stream, r *Read) (p Plan) {
	limit := uint64(r.Limit)
	if r.Len() == 0 || r.Len() > limit/2 || r.Buffered(r.Range) {
		return p
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	// Streams share the cache, or each one's read-ahead would evict that of the others. Rounding to
	// chunks may double a window.
	window := max(plainWindow, 2*r.Layout.Run()*uint64(r.Layout.StripeCount))
	streams := uint64(c.streams.note(s, r.Now))
	window = min(window, limit/4/streams) + uint64(c.extraAhead())/streams
	var slack uint64
	if r.Page {
		slack = max(kernelWindow, 2*r.Len())
	}
	first, fetchedTo := s.next == 0, s.ahead
	ahead := s.advance(r.Range, slack, window)
	if *file == nil && (first || r.Page && s.ahead == 0) {
		return p // many handles read only once, and the kernel keeps its pages
	}
	f := current(file, r.Version)
	const block = extent.BlockBytes
	p.Fetches = c.fill(nil, f, r, extent.Between(r.Off/block*block, min(roundUp(r.End, block), r.Size)))
	if len(p.Fetches) > 0 && r.End <= min(fetchedTo, s.ahead) { // read-ahead was dropped: start small again
		s.run, s.ahead, ahead = 0, 0, extent.Range{}
	}
	i, j := f.overlapping(r.Range)
	missing := r.Len()
	p.Chunks = slices.Clone(f.chunks[i:j])
	for _, ch := range p.Chunks {
		n := min(ch.End, r.End) - max(ch.Off, r.Off)
		ch.refs.Add(1)
		c.lru.Remove(ch)
		c.lru.Add(ch)
		// The kernel keeps its pages, and a long stream would only evict what is read again.
		ch.served, missing = ch.served+n, missing-n
		if ch.served >= ch.Len() && (r.Page || s.run > limit/2/streams) {
			f.drop(ch.Range)
		}
	}
	ahead.End = min(ahead.End, r.Size)
	p.Fetches = c.fill(p.Fetches, f, r, ahead)
	if missing > 0 {
		p.Release()
		p.Chunks = nil
	}
	return p
}

// Prefetch adds chunks for a read that may come, and returns those for the caller to fetch.
func (c *Cache) Prefetch(file **File, r *Read) []*Chunk {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.fill(nil, current(file, r.Version), r, r.Range)
}

// current returns *file, which it creates if needed, without the chunks of another version.
func current(file **File, version uint64) *File {
	if *file == nil {
		*file = &File{}
	}
	if f := *file; f.version != version {
		f.version = version
		f.drop(extent.Whole)
	}
	return *file
}

// fill adds chunks for the parts of want that are neither cached nor buffered, while there is room.
func (c *Cache) fill(added []*Chunk, f *File, r *Read, want extent.Range) []*Chunk {
	for want.Off < want.End {
		_, _, run := r.Layout.Locate(want.Off)
		gap := extent.Between(want.Off, min(want.End, want.Off+run, roundUp(want.Off+1, maxChunk)))
		if i, j := f.overlapping(gap); i < j && f.chunks[i].Off <= want.Off {
			want.Off = f.chunks[i].End
			continue
		} else if i < j {
			gap.End = f.chunks[i].Off
		}
		want.Off = gap.End
		if r.Buffered(gap) {
			continue
		}
		ch := c.add(f, gap, r.Limit, r.Now)
		if ch == nil {
			break
		}
		added = append(added, ch)
	}
	return added
}
