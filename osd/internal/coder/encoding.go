package coder

import (
	"hash/crc32"

	"github.com/capstan-fs/capstan/internal/base/erasure"
)

// encoding is a new generation in memory. It is made outside the core, in recycled buffers, because
// the page faults of new memory cost several times as much as the arithmetic.
type encoding struct {
	shared  *Shared
	shards  [][]byte
	crcs    []uint32
	buffers [][]byte
	err     error
}

// buffer returns n bytes with arbitrary contents.
func (e *encoding) buffer(n int) []byte {
	b := e.shared.buffer(n)
	e.buffers = append(e.buffers, b)
	return b
}

func (e *encoding) encode(code erasure.Code, data []byte) {
	e.shards, e.err = code.Encode(data, e.buffer)
	for _, shard := range e.shards {
		e.crcs = append(e.crcs, crc32.Checksum(shard, castagnoli))
	}
}
