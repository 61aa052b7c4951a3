package clustermap

import "github.com/capstan-fs/capstan/wire"

// Rewind identifies an occasion on which a PG went on from a copy that may be older than another. The block
// maps of such a copy may name shards that the newer one has freed (docs/internals/erasure.md, EC11).
type Rewind struct {
	Interval uint64     // see PGConfig.Rewound
	Revived  wire.Epoch // of the PG's last loss
}

// LastRewind returns a value that changes with each such occasion. It is zero if there has been none.
func (m *OSDMap) LastRewind(pg wire.PGID) Rewind {
	r := Rewind{Interval: m.RewoundIn(m.PGs[pg])}
	for _, l := range m.Losses {
		if l.Covers(pg) {
			r.Revived = max(r.Revived, l.Epoch)
		}
	}
	return r
}

// RewoundIn returns c.Rewound, brought up to date with the awaited stores that have gone within c's interval.
func (m *OSDMap) RewoundIn(c PGConfig) uint64 {
	interval := c.Rewound
	for _, f := range c.Former {
		if m.StoreGone(f.Member) {
			interval = max(interval, f.Since)
		}
	}
	return interval
}
