// Package blockmap is the record that says which blocks of an object are erasure-coded, and where
// the shards are (docs/internals/erasure.md). It is an xattr of the object, so replication, recovery
// and scrubs carry it along. A coded block is a hole in the replicas.
package blockmap

import (
	"errors"
	"fmt"
	"iter"
	"math/bits"
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// Xattr holds the record.
const Xattr = "ec.map"

const blockBytes = erasure.BlockBytes

// Map describes one generation: an encoding of the first Size bytes that the object had then.
type Map struct {
	Generation wire.Version
	K, M       int
	Size       uint64
	Shards     []Shard
	Blocks     []byte // a bit for each block whose content is still the generation's

	Frames *frames.Table `wire:"optional,4"` // nil: the shards hold the plain bytes
	Tried  bool          `wire:"optional,4"` // compression did not shrink the generation (CP5)
}

// Shard says where one shard is stored.
type Shard struct {
	Holder wire.Member
	ID     wire.Version
	CRC    uint32 // of all its bytes
}

// Decode reads and validates a record.
func Decode(b []byte) (*Map, error) {
	m := new(Map)
	if err := wire.Unmarshal(b, m); err != nil {
		return nil, fmt.Errorf("block map: %w", err)
	}
	profile := clustermap.Coding{K: m.K, M: m.M}
	if m.Compressed() {
		profile.Compression = clustermap.CompressionOn
	}
	if !profile.Valid() || len(m.Shards) != m.K+m.M || m.Size == 0 ||
		m.Size > wire.MaxObjectBytes || len(m.Blocks) != bitmapBytes(m.Size) || !m.validFrames() {
		return nil, errors.New("block map: its sizes do not agree")
	}
	return m, nil
}

func bitmapBytes(size uint64) int { return int((size + 8*blockBytes - 1) / (8 * blockBytes)) }

// New returns a map without shards, in which all blocks that the extents touch are coded.
func New(generation wire.Version, code erasure.Code, size uint64, extents []wire.Extent) *Map {
	m := &Map{Generation: generation, K: code.K, M: code.M, Size: size, Blocks: make([]byte, bitmapBytes(size))}
	for _, e := range extents {
		for block := e.Off / blockBytes; block*blockBytes < min(e.Off+e.Len, size); block++ {
			m.Blocks[block/8] |= 1 << (block % 8)
		}
	}
	return m
}

// Step returns the step that stores the map, or removes it if no block is coded.
func (m *Map) Step() wire.ObjOp {
	if m.Bytes() == 0 {
		return wire.ObjOp{Kind: wire.ObjRmXattr, Key: Xattr}
	}
	b, err := wire.Append(nil, m)
	must.NoErr(err, "encode block map %v", m.Generation)
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: Xattr, Data: b, DataLen: uint32(len(b))}
}

// Code is that of the generation.
func (m *Map) Code() erasure.Code { return erasure.Code{K: m.K, M: m.M} }

// ShardBytes is the length of each shard.
func (m *Map) ShardBytes() uint64 { return m.Code().ShardBytes(m.StoredBytes()) }

// Bytes is the space that the coded blocks would take in one replica.
func (m *Map) Bytes() (n uint64) {
	for _, b := range m.Blocks {
		n += uint64(bits.OnesCount8(b)) * blockBytes
	}
	return n
}

// Names reports whether the map, which may be nil, needs the stored shard with this id.
func (m *Map) Names(id wire.Version) bool {
	return m != nil && slices.ContainsFunc(m.Shards, func(s Shard) bool { return s.ID == id })
}

func (m *Map) coded(block uint64) bool {
	return block/8 < uint64(len(m.Blocks)) && m.Blocks[block/8]>>(block%8)&1 != 0
}

// Runs yields the coded ranges within [off, end). None spans two segments.
func (m *Map) Runs(off, end uint64) iter.Seq2[uint64, uint64] {
	end = min(end, m.Size)
	return func(yield func(uint64, uint64) bool) {
		for at, segmentEnd := off, off; at < end; {
			if at >= segmentEnd {
				_, segmentEnd = m.Segment(at)
			}
			from, stop := at, min(end, segmentEnd)
			for at < stop && m.coded(at/blockBytes) {
				at = (at/blockBytes + 1) * blockBytes
			}
			if at == from {
				at = (at/blockBytes + 1) * blockBytes
			} else if !yield(from, min(at, stop)) {
				return
			}
		}
	}
}

// Extents merges the coded blocks into the local extents of an object of the given size.
func (m *Map) Extents(local []wire.Extent, size uint64) (merged []wire.Extent) {
	all := slices.Clone(local)
	for from, to := range m.Runs(0, size) {
		to = min((to+blockBytes-1)/blockBytes*blockBytes, size)
		all = append(all, wire.Extent{Off: from, Len: to - from})
	}
	slices.SortFunc(all, func(a, b wire.Extent) int { return int(a.Off) - int(b.Off) })
	for _, e := range all {
		if n := len(merged) - 1; n >= 0 && merged[n].Off+merged[n].Len >= e.Off {
			merged[n].Len = max(merged[n].Len, e.Off+e.Len-merged[n].Off)
		} else {
			merged = append(merged, e)
		}
	}
	return merged
}
