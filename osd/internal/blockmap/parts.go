package blockmap

import (
	"iter"

	"github.com/capstan-fs/capstan/internal/base/frames"
)

// Where the bytes of a generation lie in its data shards. The shards of a compressed generation are
// cut from its packed frames.

// Compressed reports whether the shards hold frames. The map may be nil.
func (m *Map) Compressed() bool { return m != nil && m.Frames != nil }

// StoredBytes is the length of the bytes from which the shards are cut.
func (m *Map) StoredBytes() uint64 {
	if m.Compressed() {
		return m.Frames.PackedBytes()
	}
	return m.Size
}

func (m *Map) validFrames() bool {
	t := m.Frames
	return t == nil || t.Check() == nil && t.PlainBytes == m.Size && t.FrameBytes%blockBytes == 0
}

// Part is a range of one data shard.
type Part struct {
	Shard    int
	Off, Len uint64
}

// Parts returns the stored bytes that are needed to read [off, end), in order. If the generation is
// compressed, they make up the frames that Frames.Covering returns.
func (m *Map) Parts(off, end uint64) (parts []Part) {
	if m.Compressed() {
		s := m.Frames.Covering(off, end)
		off, end = s.PackedOff, s.PackedOff+s.Table.PackedBytes()
	}
	shardBytes := m.ShardBytes()
	for off < end {
		n := min(end-off, shardBytes-off%shardBytes)
		parts = append(parts, Part{Shard: int(off / shardBytes), Off: off % shardBytes, Len: n})
		off += n
	}
	return parts
}

// Units cuts [off, end) into the ranges that are read wholly or not at all: blocks, or frames.
func (m *Map) Units(off, end uint64) iter.Seq2[uint64, uint64] {
	size := uint64(blockBytes)
	if m.Compressed() {
		size = uint64(m.Frames.FrameBytes)
	}
	return func(yield func(uint64, uint64) bool) {
		for at := off; at < end; {
			next := min(at/size*size+size, end)
			if !yield(at, next) {
				return
			}
			at = next
		}
	}
}

// Segment returns the longest range around off whose bytes all need the same shards.
// A frame that spans shards is a segment of its own.
func (m *Map) Segment(off uint64) (from, to uint64) {
	shardBytes := m.ShardBytes()
	if m.Compressed() {
		return segmentOfFrames(m.Frames, shardBytes, off)
	}
	from = off / shardBytes * shardBytes
	return from, from + shardBytes
}

func segmentOfFrames(t *frames.Table, shardBytes, off uint64) (from, to uint64) {
	type shardSpan struct{ first, last uint64 }
	var previous shardSpan
	packedOff := uint64(0)
	for i := range t.Count() {
		span := shardSpan{packedOff / shardBytes, (packedOff + t.PackedLen(i) - 1) / shardBytes}
		if span != previous {
			if t.PlainOff(i) > off {
				return from, t.PlainOff(i)
			}
			from, previous = t.PlainOff(i), span
		}
		packedOff += t.PackedLen(i)
	}
	return from, t.PlainBytes
}
