package objects

import "github.com/capstan-fs/capstan/wire"

// blockBytes is the unit in which an object takes space.
const blockBytes = 4096

// blocksIn counts the blocks that the first n bytes touch.
func blocksIn(n uint64) uint64 { return (n + blockBytes - 1) / blockBytes }

// holes says for each block of an object whether it takes no space. Blocks past its end do take
// space, so data that a caller puts into Object.Data has no holes.
type holes []bool

func (h holes) has(block uint64) bool { return block < uint64(len(h)) && h[block] }

// punch makes holes of the blocks in [first, end).
func (h *holes) punch(first, end uint64) {
	for block := first; block < end; block++ {
		for uint64(len(*h)) <= block {
			*h = append(*h, false)
		}
		(*h)[block] = true
	}
}

// fill gives space to the blocks in [first, end).
func (h holes) fill(first, end uint64) {
	n := uint64(len(h))
	clear(h[min(first, n):min(end, n)])
}

// truncate forgets all but the first n blocks.
func (h *holes) truncate(n uint64) { *h = (*h)[:min(n, uint64(len(*h)))] }

// extents lists the parts of [off, end) that take space, one for each block.
func (o *Object) extents(off, end uint64) (list []wire.Extent) {
	end = min(end, uint64(len(o.Data)))
	for off < end {
		block := off / blockBytes
		next := min((block+1)*blockBytes, end)
		if !o.holes.has(block) {
			list = append(list, wire.Extent{Off: off, Len: next - off})
		}
		off = next
	}
	return list
}

// allocatedBytes is the space that the data takes.
func (o *Object) allocatedBytes() (n uint64) {
	for block := range blocksIn(uint64(len(o.Data))) {
		if !o.holes.has(block) {
			n += blockBytes
		}
	}
	return n
}
