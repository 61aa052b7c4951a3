package clustermap

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// IsDataPool reports whether files may have their data in a pool.
func (m *FSMap) IsDataPool(pool uint32) bool {
	return pool == m.DataPool || slices.Contains(m.AddedPools, pool)
}

// DataPools lists those pools, the default one first.
func (m *FSMap) DataPools() []uint32 { return append([]uint32{m.DataPool}, m.AddedPools...) }

// EncodeFor is Encode without what a peer of the given level could not decode.
func (m *FSMap) EncodeFor(level wire.Level) []byte {
	known := *m
	if level < wire.Level2 {
		known.AddedPools = nil
	}
	known.Snapshots = m.Snapshots && level >= wire.Level3
	if level < wire.Level7 {
		known.Ranks = withoutRejections(m.Ranks)
	}
	return known.Encode()
}
