package store

import (
	"hash/crc32"

	"github.com/capstan-fs/capstan/wire"
)

// BlockSum returns the checksum that the block at off should have, without reading the block. It
// reports false for a hole.
func (s *Store) BlockSum(pg wire.PGID, name string, off uint64) (uint32, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	o := s.peekOrFail(pg, name)
	if o == nil || off >= min(o.size, MaxObjectBytes) {
		return 0, false
	}
	i := uint32(off / BlockBytes)
	if b := o.bufs[i]; b != nil {
		return b.sum(), true
	}
	r := o.ref(i)
	return r.crc, r.phys != 0
}

// sum is the checksum that is stored for a buffer. That of a bad one fails on the disk too.
func (b *buf) sum() uint32 {
	crc := crc32.Checksum(b.b[:], castagnoli)
	if b.bad {
		return ^crc
	}
	return crc
}
