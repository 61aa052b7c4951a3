package coder

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// A shard is deleted only when no entry that names it can be the newest of its object again (EC4).
// Ids are never reused, so such a verdict holds for ever, however late it arrives. An unconfirmed PG
// may yet go back to another copy, so it gives no verdict on the shards that were made before (R13).

// droppedShard is garbage once the entry that dropped it has committed.
type droppedShard struct {
	placedShard
	by wire.Version
}

func (c *Coder) noteDropped(name string, before, after *blockmap.Map) {
	if before == nil {
		return
	}
	for _, s := range before.Shards {
		if !after.Names(s.ID) {
			c.dropped = append(c.dropped, droppedShard{placedShard{s.Holder, wire.ShardRef{Object: name, ID: s.ID}}, c.Log.Last()})
		}
	}
}

func (c *Coder) deleteDropped() {
	var garbage []placedShard
	for len(c.dropped) > 0 && c.rules.mayDelete(c.dropped[0].by) {
		garbage, c.dropped = append(garbage, c.dropped[0].placedShard), c.dropped[1:]
	}
	c.delete(garbage)
}

func (c *Coder) mayBeNamedElsewhere(id wire.Version) bool { return id.Interval < c.KeepsBefore() }

// delete asks once. The holders' sweeps find what that misses.
func (c *Coder) delete(garbage []placedShard) {
	byHolder := map[wire.OSDID][]wire.ShardRef{}
	for _, s := range garbage {
		if c.env.Map.IsUp(s.holder) && !c.mayBeNamedElsewhere(s.ref.ID) {
			byHolder[s.holder.ID] = append(byHolder[s.holder.ID], s.ref)
		}
	}
	for _, id := range slices.Sorted(maps.Keys(byHolder)) {
		for refs := range slices.Chunk(byHolder[id], wire.MaxShardRefs) {
			c.env.Out.Send(id, &wire.ShardDelete{Pool: c.Set.PG.Pool, Shards: refs})
		}
	}
}

// OnQuery tells a holder which of its shards are garbage. A primary that was deposed without
// knowing it is still right: later maps name only what its own committed maps name, or shards of
// later intervals.
func (c *Coder) OnQuery(from wire.OSDID, m *wire.ShardQuery) {
	if !c.Set.Active || len(m.Shards) > wire.MaxShardRefs {
		return
	}
	var garbage []wire.ShardRef
	for _, ref := range m.Shards {
		placing := c.rules.placing(ref.Object) || c.rules.placesDirectly(ref.ID)
		if ref.ID.Interval > c.Set.Interval || placing || c.Busy(ref.Object) || !c.owns(ref.Object) || c.mayBeNamedElsewhere(ref.ID) {
			continue
		}
		if blocks, err := c.Objects.BlockMap(ref.Object); err == nil && !blocks.Names(ref.ID) {
			garbage = append(garbage, ref)
		}
	}
	if len(garbage) > 0 {
		c.env.Out.Send(from, &wire.ShardDelete{Pool: c.Set.PG.Pool, Shards: garbage})
	}
}
