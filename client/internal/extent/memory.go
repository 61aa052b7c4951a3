package extent

import (
	"bytes"
	"sync"
)

// pooledBytes is the size of the largest WRITE, and so of the extents of a stream. New memory for each
// would cost the writer page faults and a share of the garbage collection.
const pooledBytes = 1 << 20

var pool = sync.Pool{New: func() any { return new([pooledBytes]byte) }}

// clone wastes at most a fifth of the memory, which admission allows for.
func clone(data []byte) []byte {
	if len(data) > pooledBytes || len(data)+len(data)/4 < pooledBytes {
		return bytes.Clone(data)
	}
	return append(pool.Get().(*[pooledBytes]byte)[:0], data...)
}

// Recycle lets later writes use the memory of the list. Nobody may have a part of it.
func (x List) Recycle() {
	for _, e := range x {
		if cap(e.Data) == pooledBytes {
			pool.Put((*[pooledBytes]byte)(e.Data[:pooledBytes]))
		}
	}
}
