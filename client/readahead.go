package client

import (
	"math/bits"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// plainWindow is how far a handle reads ahead at most, unless two stripes are longer.
	plainWindow = 8 << 20
	// kernelWindow is what the kernel reads ahead itself, in requests that may overtake each other.
	kernelWindow = 256 << 10
)

// stream follows the sequential reads of one handle.
type stream struct {
	next  uint64 // where the last read ended
	run   uint64 // bytes read in sequence
	ahead uint64 // read-ahead was started up to here

	counted int64 // see streamCount
}

// advance notes a read and returns what to read ahead. The window grows with the run, so a reader
// that stops has wasted a bounded share.
func (s *stream) advance(r byteRange, slack, maxWindow uint64) byteRange {
	if r.off+slack < s.next || r.off > s.next+slack {
		*s = stream{counted: s.counted}
	}
	before := s.run
	s.next, s.run = max(s.next, r.end), s.run+r.end-r.off
	window := min(2*before, maxWindow)
	if before <= slack || window < blockBytes || s.ahead >= r.end+window {
		return byteRange{}
	}
	from := max(s.ahead, r.end)
	s.ahead = roundUp(r.end+window, min(ceilPowerOfTwo(window), maxChunk))
	return byteRange{from, s.ahead}
}

func ceilPowerOfTwo(n uint64) uint64 { return 1 << bits.Len64(n-1) }
func roundUp(n, unit uint64) uint64  { return (n + unit - 1) / unit * unit }

func (c *Client) readCacheLimit() int64 { return min(c.dirtyLimit(), maxReadCache) }

// ReadInto is Read into the caller's buffer, which saves an allocation. It returns the count.
func (c *Client) ReadInto(k *Caller, f *File, buf []byte, off uint64) (int, error) {
	borrower := *k
	borrower.Loan = &Loan{}
	defer borrower.Loan.Return()
	data, err := c.Read(&borrower, f, off, len(buf))
	return copy(buf, data), err
}

// readCached serves r, which lies within the current size, through the read cache. It returns nil
// if the caller must read the objects itself. The lock may be dropped.
func (c *Client) readCached(k *Caller, f *File, r byteRange, page bool) ([]byte, error) {
	in, limit := f.in, uint64(c.readCacheLimit())
	if k.Uncached || r.off == r.end || r.end-r.off > limit/2 || in.opens.rd == 0 ||
		!in.cap.issued.Has(caps.FileRd|caps.FileCache) || in.holds(r.off, r.end) {
		return nil, nil
	}
	// Streams share the cache, or each one's read-ahead would evict that of the others.
	window := max(plainWindow, 2*in.layout.Run()*uint64(in.layout.StripeCount))
	window = min(window, limit/2/uint64(c.reads.streams.note(&f.stream, c.now())))
	var slack uint64
	if page {
		slack = kernelWindow
	}
	first, fetchedTo := f.stream.next == 0, f.stream.ahead
	ahead := f.stream.advance(r, slack, window)
	if (first || page && f.stream.ahead == 0) && c.reads.files[in] == nil {
		return nil, nil // many handles read only once, and the kernel keeps its pages
	}
	file := c.reads.of(in)
	fetches := c.planFetches(nil, in, file, byteRange{r.off / blockBytes * blockBytes, min(roundUp(r.end, blockBytes), in.attr.Size)})
	if len(fetches) > 0 && r.end <= min(fetchedTo, f.stream.ahead) { // read-ahead was dropped: start small again
		f.stream.run, f.stream.ahead, ahead = 0, 0, byteRange{}
	}
	i, j := file.overlapping(r)
	chunks, missing := slices.Clone(file.chunks[i:j]), r.end-r.off
	for _, ch := range chunks {
		n := min(ch.end, r.end) - max(ch.off, r.off)
		ch.refs.Add(1)
		defer ch.release()
		c.reads.lru.MoveToBack(ch.place)
		// The kernel keeps its pages, and a long stream would only evict what is read again.
		if ch.served, missing = ch.served+n, missing-n; ch.served >= ch.end-ch.off && (page || f.stream.run > limit/2) {
			file.drop(ch.byteRange)
		}
	}
	ahead.end = min(ahead.end, in.attr.Size)
	c.startFetches(c.planFetches(fetches, in, file, ahead))
	if missing > 0 {
		return nil, nil
	}
	for _, ch := range chunks {
		select {
		case <-ch.done:
		default:
			k.why = reason{kind: waitObjects, ino: in.ino}
			if err := c.await(k, ch.done); err != nil {
				return nil, err
			}
		}
		if ch.failed { // perhaps outside r
			file.drop(ch.byteRange)
			return nil, nil
		}
	}
	return k.Loan.join(chunks, r), nil
}

// fetch is the read of a new chunk.
type fetch struct {
	chunk *readChunk
	obj   wire.ObjectID
	off   uint64
}

// planFetches adds chunks for the parts of r that are neither cached nor buffered, while there is room.
func (c *Client) planFetches(list []fetch, in *Inode, file *cachedFile, r byteRange) []fetch {
	for r.off < r.end {
		index, at, run := in.layout.Locate(r.off)
		gap := byteRange{r.off, min(r.end, r.off+run, roundUp(r.off+1, maxChunk))}
		if i, j := file.overlapping(gap); i < j && file.chunks[i].off <= r.off {
			r.off = file.chunks[i].end
			continue
		} else if i < j {
			gap.end = file.chunks[i].off
		}
		if r.off = gap.end; in.holds(gap.off, gap.end) {
			continue
		}
		ch := c.reads.add(file, gap, c.readCacheLimit())
		if ch == nil {
			break
		}
		_, ch.pooled = c.objects.(netObjects)
		list = append(list, fetch{ch, in.object(index), at})
	}
	return list
}

// startFetches drops the lock. No revoke waits for read-ahead: it outdates the chunks instead.
func (c *Client) startFetches(list []fetch) {
	if len(list) == 0 {
		return
	}
	objects, barrier := c.objects, c.barrier
	c.unlockFlush()
	defer c.mu.Lock()
	for _, f := range list {
		read := wire.ObjOp{Kind: wire.ObjRead, Off: f.off, Len: f.chunk.end - f.chunk.off}
		objects.Submit(f.obj, []wire.ObjOp{read}, barrier, f.chunk.fetched)
	}
}

// streamCount estimates how many open handles read ahead: those that did in this or the last second.
type streamCount struct {
	second    int64
	now, last int
}

func (n *streamCount) note(s *stream, now int64) int {
	if second := now/int64(time.Second) + 1; second != n.second {
		n.second, n.now, n.last = second, 0, n.now
	}
	if s.run > maxChunk && s.counted != n.second {
		s.counted = n.second
		n.now++
	}
	return max(n.now, n.last, 1)
}

func (n *streamCount) end(s *stream) {
	if s.counted != 0 && s.counted == n.second {
		n.now--
	}
}
