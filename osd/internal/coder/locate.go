package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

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
		shard := m.Shards[part.Shard]
		if !c.env.Map.IsUp(shard.Holder) || slices.Contains(c.damagedIDs(name), shard.ID) {
			return nil, nil
		}
		ranges = append(ranges, wire.ShardRange{Holder: shard.Holder, ID: shard.ID, CRC: shard.CRC, Off: part.Off, Len: part.Len})
	}
	if m.Compressed() {
		s := m.Frames.Covering(off, off+n)
		packed = &wire.FrameRange{Table: wire.FrameTable(s.Table), Off: off - s.PlainOff, Len: n}
	}
	return ranges, packed
}
