package store

import (
	"github.com/capstan-fs/capstan/internal/base/must"
)

// allocator knows which blocks of the block file are taken: one bit each. A block has three
// states here: free, taken, and taken but promised back (pending), which the store keeps count
// of.
//
// Large runs are given out first fit, one behind the other, so that what is written together
// lies together; small ones take the smallest hole that fits among the next few chunks, from a
// cursor of their own: they fill what churn has left and leave long runs whole. What no single
// run holds is put together of the longest ones seen. frag_test.go says what that comes to.
type allocator struct {
	bitmap
	total  uint64 // blocks, the header block among them
	free   uint64
	cursor [2]uint64 // where the last large and the last small run ended
	warmed [2]uint64 // for each cursor, 1 + the group from which bitmaps were prefetched
}

const (
	chunkBlocks = 1024 // 4 MiB
	largeRun    = 64   // blocks from which a run is a large one
	smallLook   = 4    // chunks with room that are looked at for a small run
	largeLook   = 256  // and for a large one
)

// extent is a run of blocks.
type extent struct{ phys, n uint64 }

func newAllocator(blocks uint64) *allocator {
	a := &allocator{bitmap: newBitmap(blocks), total: blocks, free: blocks}
	a.take(extent{0, 1}) // the header
	return a
}

func (a *allocator) taken(b uint64) bool { return a.anyTaken(extent{b, 1}) }

// valid reports whether e lies in the file, behind the header.
func (a *allocator) valid(e extent) bool {
	return e.phys > 0 && e.n > 0 && e.phys+e.n <= a.total
}

// anyTaken reports whether a block of e is in use already.
func (a *allocator) anyTaken(e extent) bool {
	return a.next(e.phys, e.phys+e.n, ^uint64(0)) < e.phys+e.n
}

// take gives e to an object.
func (a *allocator) take(e extent) {
	a.hold(e)
	e.byGroup(func(index, _, _ uint64) { a.dirty[index] = true })
}

// hold takes e for the checkpointer, which releases it before the next checkpoint.
func (a *allocator) hold(e extent) {
	a.set(e, true)
	a.free -= e.n
}

// release frees blocks that were held, or that a checkpoint has stored as free.
func (a *allocator) release(e extent) {
	a.set(e, false)
	a.free += e.n
}

// alloc takes n blocks in few runs and appends them to dst. The caller made sure that n are free.
// It takes fewer if err gets set.
func (a *allocator) alloc(dst []extent, n uint64) []extent {
	must.Holdf(n <= a.free, "allocate %d blocks, %d free", n, a.free)
	for n > 0 {
		e := a.find(n)
		if a.err != nil {
			break
		}
		must.Holdf(e.n > 0, "%d blocks are free but none is found", a.free)
		e.n = min(e.n, n)
		a.take(e)
		dst = append(dst, e)
		n -= e.n
	}
	return dst
}

// find looks for a run of n: the first one that is long enough, or the smallest such one when
// n is small; without one the longest that it has seen.
func (a *allocator) find(n uint64) (best extent) {
	cur, look := &a.cursor[0], largeLook
	if n < largeRun {
		cur, look = &a.cursor[1], smallLook
	}
	chunks := (a.total + chunkBlocks - 1) / chunkBlocks
	first := *cur / chunkBlocks % chunks
	for k := uint64(0); k <= chunks; k++ { // the first chunk once more: what lies before the cursor
		c := (first + k) % chunks
		at, end := c*chunkBlocks, min((c+1)*chunkBlocks, a.total)
		if a.counts[at/groupBlocks] == groupBlocks {
			k += (groupBlocks-at%groupBlocks)/chunkBlocks - 1
			continue
		}
		if a.next(at, end, 0) == end {
			continue
		}
		if k == 0 {
			at = max(at, *cur%a.total)
		}
		for at < end {
			e := a.run(at, end, n)
			if e.n == 0 {
				break
			}
			at = e.phys + e.n
			switch {
			case e.n < n && best.n < n && e.n > best.n, e.n >= n && best.n < n, e.n >= n && e.n < best.n:
				best = e
			}
			if best.n == n {
				look = 0
				break
			}
		}
		if look--; look <= 0 && best.n > 0 {
			break
		}
	}
	*cur = best.phys + min(best.n, n)
	return best
}

// run returns the first run of free blocks at or behind from and before end. It is cut where it
// is longer than need be known: behind n for large ones, a little later for small ones.
func (a *allocator) run(from, end, n uint64) extent {
	b := a.next(from, end, 0)
	if b == end {
		return extent{}
	}
	limit := min(b+max(n, largeRun), a.total)
	return extent{b, a.next(b, limit, ^uint64(0)) - b}
}
