// Package placement chooses the ranks of ephemerally pinned directories, and schedules their
// migrations one at a time (docs/internals/balancer.md).
package placement

import (
	"strconv"

	"github.com/capstan-fs/capstan/wire"
)

// Mix scrambles the bits of a number.
func Mix(h uint64) uint64 {
	h ^= h >> 33
	h *= 0xff51afd7ed558ccd
	h ^= h >> 33
	h *= 0xc4ceb9fe1a85ec53
	return h ^ h>>33
}

// RankFor picks one of n ranks by rendezvous hashing: a new rank takes its share from all others,
// and nothing moves between those.
func RankFor(ino wire.Ino, n uint32) (best wire.Rank) {
	most := uint64(0)
	for i := range n {
		if h := Mix(uint64(ino) ^ Mix(uint64(i)+1)); h > most {
			most, best = h, wire.Rank(i)
		}
	}
	return best
}

// Drawn reports whether a random pin of probability p selects a new directory.
func Drawn(ino wire.Ino, p []byte) bool {
	x, err := strconv.ParseFloat(string(p), 64)
	return err == nil && float64(Mix(uint64(ino)^0x72616e646f6d)>>11)/(1<<53) < x
}
