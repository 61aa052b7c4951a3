package erasure

import (
	"math"

	"github.com/capstan-fs/capstan/internal/base/frames"
)

// When coding and compression are worth it. The OSDs and `capstan pool estimate` share these rules.

// maxSparseness is how many times its data an object's size may be, since holes are compressed too.
const maxSparseness = 8

// Costs gives the room that an object takes on all OSDs of a pool together. Size is its length, and
// data is that without its holes.
type Costs struct {
	Code     Code
	Replicas int
}

// Shards is the room for the shards of so many plain or packed bytes.
func (c Costs) Shards(bytes uint64) uint64 {
	return uint64(c.Code.K+c.Code.M) * c.Code.ShardBytes(bytes)
}

// CodingSaves reports whether plain shards take less room than replicas. With one data shard they
// are only more copies.
func (c Costs) CodingSaves(size, data uint64) bool {
	return c.Code.K > 1 && c.Shards(size) < uint64(c.Replicas)*data
}

// Plain is the room without compression.
func (c Costs) Plain(size, data uint64) uint64 {
	if c.CodingSaves(size, data) {
		return c.Shards(size)
	}
	return uint64(c.Replicas) * data
}

// WorthTrying reports whether the object has enough data among its holes.
func (c Costs) WorthTrying(size, data uint64) bool {
	return c.CodingSaves(size, data) || size <= maxSparseness*data
}

// Pays reports whether the object should be stored as frames of this packed length.
func (c Costs) Pays(size, data, packed uint64) bool {
	plain := c.Plain(size, data)
	return c.Shards(packed) <= plain-plain/frames.LeastSaving
}

// AtRest returns the room that an object with this content takes once it has rested, without and with
// compression.
func (c Costs) AtRest(content []byte, data uint64) (plain, compressed uint64) {
	size := uint64(len(content))
	if data < frames.MinObjectBytes {
		return uint64(c.Replicas) * data, uint64(c.Replicas) * data
	}
	plain = c.Plain(size, data)
	if !c.WorthTrying(size, data) || !frames.PromisingBytes(content) {
		return plain, plain
	}
	p := frames.NewPacker(content, make([]byte, size), frames.MaxFrameBytes)
	p.Pack(math.MaxInt)
	if _, packed := p.Result(); c.Pays(size, data, uint64(len(packed))) {
		return plain, c.Shards(uint64(len(packed)))
	}
	return plain, plain
}
