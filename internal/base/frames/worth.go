package frames

import (
	"math"

	"github.com/capstan-fs/capstan/internal/base/erasure"
)

// When compression is worth it. The OSDs and `capstan pool estimate` share these rules.

const (
	// MinObjectBytes is the usual size below which objects stay replicated.
	MinObjectBytes = 128 << 10

	// leastSaving is the part that compression must save. It equals the part of an object that may be
	// overwritten without a new encoding, so both together stay within the plain size (CP4).
	leastSaving = 8
	// maxSparseness is how many times its data an object's size may be, since holes are compressed too.
	maxSparseness = 8

	samples     = 4
	sampleBytes = 16 << 10
)

// Promising compresses a few samples that are spread over data of some size, and reports whether
// they save enough. It stops as soon as they have. Read fills dst with the bytes at an offset.
func Promising(size uint64, read func(off uint64, dst []byte) error) (bool, error) {
	c, _ := compressors.Get().(*compressor)
	defer compressors.Put(c)
	stride := size / samples
	sample := make([]byte, min(stride, sampleBytes))
	wanted := max(samples*len(sample)/leastSaving, 1)
	for i := uint64(0); i < samples && wanted > 0 && len(sample) > 0; i++ {
		middle := i*stride + (stride-uint64(len(sample)))/2
		if err := read(middle, sample); err != nil {
			return false, err
		}
		wanted -= len(sample) - len(c.shortest(sample))
	}
	return wanted <= 0, nil
}

// PromisingBytes is Promising for data in memory.
func PromisingBytes(data []byte) bool {
	promising, _ := Promising(uint64(len(data)), func(off uint64, dst []byte) error {
		copy(dst, data[off:])
		return nil // so there is no error
	})
	return promising
}

// Costs gives the room that an object takes on all OSDs of a pool together. Size is its length, and
// data is that without its holes.
type Costs struct {
	Code     erasure.Code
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
	return c.Shards(packed) <= plain-plain/leastSaving
}

// AtRest returns the room that an object with this content takes once it has rested, without and with
// compression.
func (c Costs) AtRest(content []byte, data uint64) (plain, compressed uint64) {
	size := uint64(len(content))
	if data < MinObjectBytes {
		return uint64(c.Replicas) * data, uint64(c.Replicas) * data
	}
	plain = c.Plain(size, data)
	if !c.WorthTrying(size, data) || !PromisingBytes(content) {
		return plain, plain
	}
	p := NewPacker(content, make([]byte, size), MaxFrameBytes)
	p.Pack(math.MaxInt)
	if packed := uint64(len(p.packed)); c.Pays(size, data, packed) {
		return plain, c.Shards(packed)
	}
	return plain, plain
}
