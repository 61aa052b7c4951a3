// Package placement implements export pins and ephemeral pins. It migrates the directories that are
// at the wrong rank, one at a time (docs/internals/balancer.md).
package placement

import (
	"strconv"

	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/wire"
)

// RankFor picks one of n ranks by rendezvous hashing: a new rank takes its share from all others,
// and nothing moves between those.
func RankFor(ino wire.Ino, n uint32) (best wire.Rank) {
	most := uint64(0)
	for i := range n {
		if h := load.Mix(uint64(ino) ^ load.Mix(uint64(i)+1)); h > most {
			most, best = h, wire.Rank(i)
		}
	}
	return best
}

// Drawn reports whether a random pin of probability p selects a new directory.
func Drawn(ino wire.Ino, p []byte) bool {
	x, err := strconv.ParseFloat(string(p), 64)
	return err == nil && float64(load.Mix(uint64(ino)^0x72616e646f6d)>>11)/(1<<53) < x
}
