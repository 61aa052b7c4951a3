package clustermap

// Compression says whether a pool's data at rest is compressed (docs/internals/erasure.md).
type Compression uint8

// The states. A pool never returns to the first.
const (
	NeverCompressed Compression = iota
	CompressionOn
	CompressionOff // objects are to be expanded
)

// String returns "on" or "off".
func (c Compression) String() string {
	if c == CompressionOn {
		return "on"
	}
	return "off"
}

// Compresses reports whether data at rest is to be compressed.
func (c Coding) Compresses() bool { return c.On() && c.Compression == CompressionOn }

// Copies reports whether the profile is that of a replicated pool with compression. It has one data
// shard, so its shards are equal copies, as many as the pool has replicas.
func (c Coding) Copies() bool { return c.K == 1 && c.Compression != NeverCompressed }

// UsesCompression reports whether some pool may have compressed objects. That ends only with the pool.
func (m *OSDMap) UsesCompression() bool {
	for _, p := range m.Pools {
		if p.Coding.Compression != NeverCompressed {
			return true
		}
	}
	return false
}

// withoutCompression returns the coding for a peer of level 3, which refuses a map with one data
// shard. Such a peer is no OSD, so it only needs to know that the pool has shards.
func (c Coding) withoutCompression() Coding {
	if c.Copies() {
		c.K = MinDataShards
	}
	c.Compression = NeverCompressed
	return c
}
