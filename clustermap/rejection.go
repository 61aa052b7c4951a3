package clustermap

import (
	"maps"

	"github.com/capstan-fs/capstan/wire"
)

// Rejection says what an operator has discarded by reviving a PG from another copy than the one that was
// in use. Mounts may still cache it (docs/internals/damage.md). Each value includes the lower ones.
type Rejection uint8

const (
	// RejectedNothing is the usual state of a rank.
	RejectedNothing Rejection = iota
	// RejectedData makes the mounts drop their caches. They may reclaim their unsynced changes.
	RejectedData
	// RejectedMetadata also ends those claims, which rest on files and names that may not exist.
	RejectedMetadata
)

// withoutRejections returns a table of ranks for peers below level 7.
func withoutRejections(ranks map[wire.Rank]RankInfo) map[wire.Rank]RankInfo {
	known := maps.Clone(ranks)
	for rank, in := range known {
		in.Rejected = RejectedNothing
		known[rank] = in
	}
	return known
}
