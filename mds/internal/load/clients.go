package load

import (
	"math"
	"math/bits"
)

// clientSet estimates how many clients have changed a directory recently. Each sets one of 128
// bits, so an estimate of a hundred is seldom off by a fifth. Collisions change with each window.
type clientSet struct {
	now, before [2]uint64 // this window and the previous one
	since       uint32    // the epoch in which this window began
}

// windowEpochs is four half-lives, enough to see every client in the queue of a busy rank.
const windowEpochs = 4 * epochs

func (c *clientSet) rotate(epoch uint32) {
	switch n := epoch - c.since; {
	case n < windowEpochs:
		return
	case n < 2*windowEpochs:
		c.before = c.now
	default:
		c.before = [2]uint64{}
	}
	c.now, c.since = [2]uint64{}, epoch
}

func (c *clientSet) add(epoch uint32, client uint64) {
	c.rotate(epoch)
	h := Mix(client ^ Mix(uint64(c.since)+1))
	c.now[h>>6&1] |= 1 << (h & 63)
}

func (c *clientSet) count(epoch uint32) uint32 {
	c.rotate(epoch)
	n := max(bits.OnesCount64(c.now[0])+bits.OnesCount64(c.now[1]), bits.OnesCount64(c.before[0])+bits.OnesCount64(c.before[1]))
	return uint32(math.Round(-128 * math.Log(1-min(float64(n), 127.5)/128)))
}

// writer is the hash of the one client that changes a subtree, or one of these values.
type writer uint32

const (
	noWriter writer = iota
	severalWriters
)

func writerOf(client uint64) writer { return writer(Mix(client)) | 2 }

func (w writer) and(other writer) writer {
	if w == noWriter || other == noWriter || w == other {
		return max(w, other)
	}
	return severalWriters
}

// Mix scrambles the bits of a number.
func Mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}
