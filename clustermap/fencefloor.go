package clustermap

import "github.com/capstan-fs/capstan/wire"

// MissedFence reports whether an instance whose newest map is of the given epoch may have been fenced
// by a blocklist entry that has expired since. It must then be treated as fenced for ever.
func (m *OSDMap) MissedFence(epoch wire.Epoch) bool { return epoch < m.FenceFloor }

// EncodeFor is Encode without what a peer of the given level could not decode.
func (m *OSDMap) EncodeFor(level wire.Level) []byte {
	known := *m
	if level < wire.Level7 {
		known.PGs = withoutFormer(m.PGs)
		known.OSDs = m.withoutRefusals()
		known.Eras = nil
	}
	if level < wire.Level4 {
		known.Losses = nil
		known.Pools = make(map[uint32]Pool, len(m.Pools))
		for id, p := range m.Pools {
			known.Pools[id] = poolFor(p, level)
		}
	}
	if level < wire.Level3 {
		known.FenceFloor, known.DeferSplits = 0, false
	}
	return known.Encode()
}

// CompareInstance orders instances as the blocklist's encoding does.
func CompareInstance(a, b wire.Instance) int { return compareInstance(a, b) }
