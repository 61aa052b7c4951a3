package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Locate returns the ranges of shards that make up a read of an object. It returns nil unless all
// its bytes are coded, in shards that are up and not known to be damaged.
func (c *Coder) Locate(name string, off, n uint64) (ranges []wire.ShardRange) {
	s := c.stateOf(name)
	m := s.blocks
	if m == nil || off >= s.Size {
		return nil
	}
	shards, left := m.Shards, min(n, s.Size-off)
	m = c.rules.coded(m)
	for from, to := range m.Runs(off, off+left) {
		shard := shards[from/m.ShardBytes()]
		if !c.env.Map.IsUp(shard.Holder) || slices.Contains(c.damagedIDs(name), shard.ID) {
			return nil
		}
		ranges = append(ranges, wire.ShardRange{Holder: shard.Holder, ID: shard.ID, CRC: shard.CRC, Off: from % m.ShardBytes(), Len: to - from})
		left -= to - from
	}
	if left > 0 {
		return nil
	}
	return ranges
}
