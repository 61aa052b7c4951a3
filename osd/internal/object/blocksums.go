package object

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"iter"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// A store knows the checksum that a bad block should have. A block with that checksum, at the same
// offset of the same object, repairs it, whichever version of the object it comes from (R11).

// block is a block as a store sums it up: with zeros after the end of its object.
type block [BlockBytes]byte

func blockOf(data []byte) *block {
	b := new(block)
	copy(b[:], data)
	return b
}

func (b *block) sum() uint32 { return crc32.Checksum(b[:], castagnoli) }

// identifiedBy reports whether b has a checksum, and that says anything about its content. All records
// of one length that end with their own CRC32C have the same CRC32C, as a journal's headers do.
func (b *block) identifiedBy(sum uint32) bool {
	const afterOwnCRC = 0xb798b438
	state := ^uint32(0)
	for i, x := range b {
		state = castagnoli[byte(state)^x] ^ state>>8
		if state == afterOwnCRC && i >= crc32.Size {
			return false
		}
	}
	return ^state == sum
}

// fillPlaceholder fills the place of a bad block in a copy. A store keeps the complement of the CRC of
// bytes that it marks as bad. These bytes make that the given sum, so the receiver of the copy still
// knows what the block should be. They are not zeros, so that a truncation changes the sum.
func fillPlaceholder(dst []byte, sum uint32) {
	clear(dst)
	if len(dst) <= crc32.Size {
		return // the sum is lost, and only the same version can repair the block
	}
	for i := crc32.Size; i < len(dst); i++ {
		dst[i] = 0xa5
	}
	b, state := blockOf(dst), sum
	for i := BlockBytes - 1; i >= 0; i-- { // run the CRC backwards
		for range 8 {
			if state>>31 == 1 {
				state = (state^crc32.Castagnoli)<<1 | 1
			} else {
				state <<= 1
			}
		}
		state ^= uint32(b[i])
	}
	binary.LittleEndian.PutUint32(dst, ^state)
}

// blocksOf yields the offset and the bytes of each block of a copy.
func blocksOf(cp *wire.ObjCopy) iter.Seq2[uint64, []byte] {
	return func(yield func(uint64, []byte) bool) {
		data := cp.Data
		for _, e := range cp.Extents {
			for at := uint64(0); at < e.Len && e.Off%BlockBytes == 0; at += BlockBytes {
				if !yield(e.Off+at, data[at:min(at+BlockBytes, e.Len)]) {
					return
				}
			}
			data = data[e.Len:]
		}
	}
}

// addData appends bytes to a copy, after those that it has.
func addData(cp *wire.ObjCopy, off uint64, data []byte) {
	cp.Data = append(cp.Data, data...)
	if k := len(cp.Extents) - 1; k >= 0 && cp.Extents[k].Off+cp.Extents[k].Len == off {
		cp.Extents[k].Len += uint64(len(data))
	} else {
		cp.Extents = append(cp.Extents, wire.Extent{Off: off, Len: uint64(len(data))})
	}
}

// matchingBlocks returns those blocks of another version that the local object should have too.
func (c *Collection) matchingBlocks(local Stat, other *wire.ObjCopy) *wire.ObjCopy {
	cp := &wire.ObjCopy{Name: other.Name, Version: local.Version, Size: local.Size}
	for off, data := range blocksOf(other) {
		b := blockOf(data)
		if sum, ok := c.store.BlockSum(c.pg, cp.Name, off); ok && c.rules.fitsSum(b, sum) {
			addData(cp, off, b[:min(BlockBytes, local.Size-off)])
		}
	}
	return cp
}

// KeepGoodBlocks completes a damaged copy from the local object, which it is about to replace. It
// waits for the disk, but reads only blocks that may be the last good ones.
func (c *Collection) KeepGoodBlocks(cp *wire.ObjCopy) {
	if len(cp.Bad) == 0 {
		return
	}
	bad := lostdata.Ranges(nil).Union(cp.Bad)
	cp.Data = bytes.Clone(cp.Data)
	for off, data := range blocksOf(cp) {
		if len(bad.Within(off, 1)) == 0 {
			continue
		}
		want := ^blockOf(data).sum()
		if sum, ok := c.store.BlockSum(c.pg, cp.Name, off); !ok || sum != want {
			continue
		}
		own := new(block)
		if _, err := c.store.Read(c.pg, cp.Name, off, own[:]); err == nil && c.rules.fitsSum(own, want) {
			copy(data, own[:])
			bad = bad.Without(off, BlockBytes)
		}
	}
	cp.Bad = bad
}
