package store

import (
	"sync/atomic"
	"unsafe"
)

// minColdRead is the size from which the page cache takes most of a read's CPU time.
const minColdRead = 256 << 10

// recentReads remembers where large reads began: about 16 GiB of them. A collision forgets the older one.
type recentReads [1 << recentBits]atomic.Uint32

const recentBits = 14

// again notes a read, and reports whether one has recently begun at the same block.
func (r *recentReads) again(phys uint64) bool {
	const goldenRatio = 0x9e3779b97f4a7c15
	return r[phys*goldenRatio>>(64-recentBits)].Swap(uint32(phys)) == uint32(phys)
}

// readCold reads a large extent past the page cache, unless it is being read again. After any failure it
// reports false: the device may have larger blocks than ours, and a buffered read reports real damage.
func (b *blockFile) readCold(dst []byte, refs []ref) bool {
	if b.direct == nil || len(dst) < minColdRead || uintptr(unsafe.Pointer(&dst[0]))%BlockBytes != 0 {
		return false
	}
	if b.recent.again(refs[0].phys) {
		return false
	}
	_, err := b.direct.ReadAt(dst, int64(refs[0].phys)*BlockBytes)
	return err == nil && badIn(dst, refs) < 0
}
