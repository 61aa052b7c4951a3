package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
)

// A new generation on other holders moves an object too, as after a change of the profile. So it is staged and read
// back like a move, before its map replaces the good shards (EC7).

// recoding is such a generation.
type recoding struct {
	was    object.Stat
	blocks *blockmap.Map
}

// reachesNewHolder reports whether a generation would replace shards, and has a holder that those lack.
func reachesNewHolder(old, next *blockmap.Map) bool {
	isNew := func(s blockmap.Shard) bool {
		return !slices.ContainsFunc(old.Shards, func(o blockmap.Shard) bool { return o.Holder == s.Holder })
	}
	return old != nil && len(old.Shards) > 0 && slices.ContainsFunc(next.Shards, isNew)
}

// isMoving reports whether a new generation must wait. Each write would void it, whereas a move outlasts writes.
func (c *Coder) isMoving(name string, m *blockmap.Map) bool {
	return c.stagedOf(name) != nil || m != nil && len(c.plan(name, m)) > 0
}

// confirmRecoding installs the generation if all its shards are sound.
func (c *Coder) confirmRecoding(t *task, r *recoding) {
	if !c.unchanged(t.name, r.was) {
		c.abandon(t)
		return
	}
	c.readCopies(t, r.blocks.Shards, r.blocks.ShardBytes(), &c.encodingPause, func() {
		c.whenAllowed(t, func() bool {
			if !c.unchanged(t.name, r.was) {
				c.retry(t)
			}
			return c.install(t, r.was, r.blocks)
		})
	})
}
