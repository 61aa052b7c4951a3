package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// spreadBytes of an object are read from the same copy, so that they are cached in one place.
const spreadBytes = 1 << 20

// Locate returns the ranges of shards that make up a read of an object, and their frames if they are
// compressed. It returns nil unless all its bytes are coded, in shards that are up and not known to
// be damaged.
func (c *Coder) Locate(name string, off, n uint64) (ranges []wire.ShardRange, packed *wire.FrameRange) {
	st, _ := c.Objects.Stat(name)
	m, _ := c.Objects.BlockMap(name) // without one, the read itself reports the error
	if m == nil || off >= st.Size || n == 0 {
		return nil, nil
	}
	n = min(n, st.Size-off)
	coded := uint64(0)
	for from, to := range c.rules.coded(m).Runs(off, off+n) {
		coded += to - from
	}
	if coded < n {
		return nil, nil
	}
	for _, part := range m.Parts(off, off+n) {
		sources := m.Shards[part.Shard : part.Shard+1]
		if m.K == 1 { // all shards are equal
			sources = m.Shards
		}
		sources = slices.DeleteFunc(slices.Clone(sources), func(s blockmap.Shard) bool {
			return !c.env.Map.IsUp(s.Holder) || slices.Contains(c.damagedIDs(name), s.ID)
		})
		if len(sources) == 0 {
			return nil, nil
		}
		shard := sources[off/spreadBytes%uint64(len(sources))]
		ranges = append(ranges, wire.ShardRange{Holder: shard.Holder, ID: shard.ID, CRC: shard.CRC, Off: part.Off, Len: part.Len})
	}
	if m.Compressed() {
		s := m.Frames.Covering(off, off+n)
		packed = &wire.FrameRange{Table: wire.FrameTable(s.Table), Off: off - s.PlainOff, Len: n}
	}
	return ranges, packed
}
