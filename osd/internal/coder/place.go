package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// maxPutPauseNs is the longest time for which a PG rests after holders have failed to store shards.
const maxPutPauseNs = 30 * second

// newID is never given twice for one object, since an interval has only one run of one primary.
func (c *Coder) newID() wire.Version {
	c.lastID = wire.Version{Interval: c.Set.Interval, N: c.lastID.N + 1}
	return c.lastID
}

// nextHolders returns those of a new generation, by shard.
func (c *Coder) nextHolders() []wire.Member {
	holders := make([]wire.Member, len(c.wanted))
	for i := range holders { // rotated, so that all of them get data shards and serve reads
		holders[i] = c.member(c.wanted[(uint64(i)+c.lastID.N/uint64(len(holders)+1))%uint64(len(holders))])
	}
	return holders
}

// put stores shards, and goes on with ready once all of them are durable (EC2). It takes over
// the buffers, which hold the data.
func (c *Coder) put(t *task, shards []blockmap.Shard, data, buffers [][]byte, ready func() bool) {
	x := c.newExchange()
	x.buffers = buffers
	for i, s := range shards {
		ref := wire.ShardRef{Object: t.name, ID: s.ID}
		t.placed = append(t.placed, placedShard{s.Holder, ref})
		x.ask(s.Holder, data[i], func(seq uint64) wire.Message {
			return &wire.ShardPut{Seq: seq, Store: s.Holder.UUID, Pool: c.Set.PG.Pool, Shard: ref, CRC: s.CRC}
		})
	}
	failed := func(k *call) bool { return !c.env.Map.IsUp(k.to) || k.reply != nil && k.reply.Status != wire.ShardOK }
	x.poll = func() {
		switch {
		case slices.ContainsFunc(x.calls, failed) || x.age() > taskPatienceNs:
			x.close()
			c.pause.fail(c.env.Now, maxPutPauseNs)
			c.abandon(t)
		case !slices.ContainsFunc(x.calls, func(k *call) bool { return k.reply == nil }):
			x.close()
			c.whenAllowed(t, ready)
		}
	}
}

// move copies or rebuilds shards of one object. Writes may go on meanwhile, since they change no
// shard. The old copies stay until the entry that names the new ones has committed.
func (c *Coder) move(t *task, m *blockmap.Map) {
	plan := c.transfers(m.Code(), m.Shards, c.damagedIDs(t.name))
	if len(plan) == 0 {
		c.finish(t)
		return
	}
	g := &gather{name: t.name, m: m, n: m.ShardBytes(), use: wire.ShardForCopy}
	for _, p := range plan {
		g.wanted = append(g.wanted, p.index)
	}
	c.gather(g, func(all [][]byte, err error) {
		if err != nil {
			c.abandon(t)
			return
		}
		next := slices.Clone(m.Shards)
		var moved []blockmap.Shard
		var data [][]byte
		for _, p := range plan {
			s := &next[p.index]
			s.Holder, s.ID = p.to, c.newID()
			all[p.index] = c.rules.rebuilt(s, all[p.index], g.n)
			moved, data = append(moved, *s), append(data, all[p.index])
		}
		c.put(t, moved, data, all, func() bool {
			if now := c.stateOf(t.name); now.blocks != nil && slices.Equal(now.blocks.Shards, m.Shards) {
				c.scrub.Mended += uint64(c.mends(t.name, next))
				now.blocks.Shards = next
				c.log(t, now.blocks.Step())
			}
			return true
		})
	})
}
