package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/acting"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/osd/internal/object"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxPutPauseNs is the longest time for which a PG rests after holders have failed to store shards.
	maxPutPauseNs = 30 * second
)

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

// delivery is the shards that a task stores.
type delivery struct {
	shards  []blockmap.Shard
	data    [][]byte
	buffers [][]byte // that hold the data, and that put takes over

	fillLimit func(holder wire.OSDID) uint8 // see wire.ShardPut
	// Work that can wait sets noRoom. A holder without room then delays only that kind of work.
	noRoom *backoff
}

// put stores shards, and goes on with then once all of them are durable (EC2).
func (c *Coder) put(t *task, d delivery, then func()) {
	x := c.newExchange()
	x.buffers = d.buffers
	for i, s := range d.shards {
		put := &wire.ShardPut{Store: s.Holder.UUID, Pool: c.Set.PG.Pool, Shard: wire.ShardRef{Object: t.name, ID: s.ID}, CRC: s.CRC}
		if d.fillLimit != nil {
			put.FillLimit = d.fillLimit(s.Holder.ID)
		}
		t.placed = append(t.placed, placedShard{s.Holder, put.Shard})
		x.ask(s.Holder, d.data[i], func(seq uint64) wire.Message {
			put.Seq = seq
			return put
		})
	}
	x.poll = func() {
		refused := slices.IndexFunc(x.calls, func(k *call) bool { return k.reply != nil && k.reply.Status != wire.ShardOK })
		switch {
		case refused >= 0 && d.noRoom != nil:
			x.close()
			c.fullHolder = x.calls[refused].to.ID
			d.noRoom.fail(c.env.Now, maxPutPauseNs)
			d.noRoom.refused = true
			c.abandon(t)
		case refused >= 0 || !c.allReachable(t.placed) || x.age() > taskPatienceNs:
			x.close()
			c.pause.fail(c.env.Now, maxPutPauseNs)
			c.abandon(t)
		case !x.awaitsReply():
			x.close()
			then()
		}
	}
}

// reachable reports whether a new shard may still be logged. After a restart of its holder it may be
// gone, and the audit of that holder would not have asked for it.
func (c *Coder) reachable(holder wire.Member, id wire.Version) bool {
	c.refresh()
	return c.env.Map.IsUp(holder) && c.inPresentSeries(id)
}

func (c *Coder) allReachable(placed []placedShard) bool {
	return !slices.ContainsFunc(placed, func(p placedShard) bool { return !c.reachable(p.holder, p.ref.ID) })
}

// encodingLimit returns how far a new generation may fill a holder, in percent, or 0 for no limit
// beyond the holder's own. Encoding must be able to relieve full disks, and must not fill others.
func (c *Coder) encodingLimit(holder wire.OSDID, was object.Stat, m *blockmap.Map) uint8 {
	isCrowded := func(mb wire.Member) bool {
		o := c.env.Map.OSDs[mb.ID]
		return o.Used > o.Total/100*wire.BackgroundFillPct
	}
	frees := was.Allocated >= m.ShardBytes() // on each member
	switch {
	case frees && acting.Contains(c.Set.InSync, holder):
		return 0
	case !frees || c.basis.coding.Class != "" || !slices.ContainsFunc(c.Set.InSync, isCrowded):
		return wire.BackgroundFillPct
	case c.env.Map.Full: // only deleting and encoding can end that
		return 0
	}
	return wire.LastWritablePct
}
