package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/internal/base/frames"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

// rules are the parts of the protocol that a seeded bug replaces.
type rules struct {
	// rebuilt returns the bytes to store for a shard that moves. They are the same as before (EC1).
	rebuilt func(s *blockmap.Shard, data []byte, n uint64) []byte
	// awaited returns the acknowledgements that a direct write needs: those of all shards (EC2).
	awaited func(w *DirectWrite) []bool
	// sameVersion reports whether an object is as it was. Within an interval, versions only rise (EC3).
	sameVersion func(now, was object.Stat) bool
	// mayDelete reports whether the entry that dropped a shard is committed (EC4).
	mayDelete func(droppedBy wire.Version) bool
	// placing reports whether the task in progress or a staged move may yet log shards of an object (EC4).
	placing func(name string) bool
	// placesDirectly reports whether a direct write may yet log a map with this shard (EC4).
	placesDirectly func(id wire.Version) bool
	// decodes reports whether so many shards give all others (EC6).
	decodes func(have, k int) bool
	// newHolder chooses among the wanted holders that have no shard of the object (EC7).
	newHolder func(free []wire.OSDID, n int) wire.OSDID
	// mayRebuild reports whether so many holders that are up can restore the rest (EC8).
	mayRebuild func(up, k int) bool
	// coded returns the map of the blocks that a client may read from the shards (EC9).
	coded func(*blockmap.Map) *blockmap.Map

	// verify checks new frames before they are stored (CP1).
	verify func(t *frames.Table, plain, packed []byte) error
	// expand expands frames and checks them (CP2).
	expand func(t *frames.Table, plain, packed []byte) error
	// pays reports whether frames save enough to be stored (CP4).
	pays func(c erasure.Costs, size, data, packed uint64) bool
	// tried reports whether an object needs no further attempt to compress it (CP5).
	tried func(name string, s *objectState) bool
	// packed and received see frames after the compressor and after the network. They are where a
	// simulation corrupts them.
	packed   func([]byte)
	received func([][]byte) [][]byte
}

func newRules(c *Coder) rules {
	atLeast := func(have, k int) bool { return have >= k }
	return rules{
		rebuilt:     func(_ *blockmap.Shard, data []byte, _ uint64) []byte { return data },
		awaited:     func(w *DirectWrite) []bool { return w.acked },
		sameVersion: func(now, was object.Stat) bool { return now.Version == was.Version },
		mayDelete:   func(droppedBy wire.Version) bool { return !c.Log.Committed().Less(droppedBy) },
		placing:     func(name string) bool { return c.task != nil && c.task.name == name || c.stagedOf(name) != nil },
		placesDirectly: func(id wire.Version) bool {
			return slices.ContainsFunc(c.direct, func(w *DirectWrite) bool { return w.m.Names(id) })
		},
		decodes:    atLeast,
		newHolder:  func(free []wire.OSDID, n int) wire.OSDID { return free[n] },
		mayRebuild: atLeast,
		coded:      func(m *blockmap.Map) *blockmap.Map { return m },

		verify:   (*frames.Table).Verify,
		expand:   (*frames.Table).Expand,
		pays:     erasure.Costs.Pays,
		tried:    c.tried,
		packed:   func([]byte) {},
		received: func(stored [][]byte) [][]byte { return stored },
	}
}
