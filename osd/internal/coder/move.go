package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// A block map names a moved shard only after its new holder has read it back (EC7). Until then the map
// names the old copy, so that copy serves reads and is no garbage.

// maxStaged limits the objects of a PG whose new copies wait. When it is reached, the oldest is read early.
const maxStaged = 1024

// staged is a move whose new copies are stored, and have not been read back.
type staged struct {
	name     string
	plan     []transfer
	from, to []blockmap.Shard // all shards of the object
	placed   []placedShard
	recoding *recoding // if set, it stands in place of plan, from and to
	walk     *walk     // that found it
	at       int64
}

func (c *Coder) stagedOf(name string) *staged {
	if i := slices.IndexFunc(c.staged, func(s *staged) bool { return s.name == name }); i >= 0 {
		return c.staged[i]
	}
	return nil
}

// plan returns the transfers that a task should begin for an object now.
func (c *Coder) plan(name string, m *blockmap.Map) []transfer {
	plan := c.transfers(m.Code(), m.Shards, c.damagedIDs(name))
	if len(plan) == 0 || plan[0].rebuilds {
		return plan
	}
	if s := c.stagedOf(name); c.env.Now < c.movesPause.until || s != nil && slices.Equal(s.plan, plan) && slices.Equal(s.from, m.Shards) {
		return nil
	}
	return plan
}

// move copies or rebuilds shards of one object. Writes may go on meanwhile, since they change no
// shard. A rebuilt shard is read back at once, because the object lacks protection.
func (c *Coder) move(t *task, m *blockmap.Map) {
	plan := c.plan(t.name, m)
	if len(plan) == 0 {
		c.finish(t)
		return
	}
	c.dropStaged(func(s *staged) bool { return s.name == t.name })
	g := &gather{name: t.name, m: m, n: m.ShardBytes(), use: wire.ShardForCopy}
	for _, p := range plan {
		g.wanted = append(g.wanted, p.index)
	}
	c.gather(g, func(all [][]byte, err error) {
		if err != nil {
			c.abandon(t)
			return
		}
		s := &staged{name: t.name, plan: plan, from: m.Shards, to: slices.Clone(m.Shards), walk: t.walk}
		d := delivery{buffers: all}
		for _, p := range plan {
			shard := &s.to[p.index]
			shard.Holder, shard.ID = p.to, c.newID()
			all[p.index] = c.rules.rebuilt(shard, all[p.index], g.n)
			d.shards, d.data = append(d.shards, *shard), append(d.data, all[p.index])
		}
		if plan[0].rebuilds {
			d.fillLimit = func(wire.OSDID) uint8 { return wire.LastWritablePct }
			c.put(t, d, func() { c.readBack(t, s, &c.pause) })
			return
		}
		d.fillLimit, d.noRoom = func(wire.OSDID) uint8 { return wire.BackgroundFillPct }, &c.movesPause
		c.put(t, d, func() { c.stage(t, s) })
	})
}

// stage ends a task whose new shards are stored.
func (c *Coder) stage(t *task, s *staged) {
	c.dropStaged(func(other *staged) bool { return other.name == t.name })
	s.placed, s.at, t.placed = t.placed, c.env.Now, nil
	c.staged = append(c.staged, s)
	c.finish(t)
}

func (c *Coder) stagedDue() bool {
	return len(c.staged) >= maxStaged || len(c.staged) > 0 && c.env.Now >= c.staged[0].at+c.Shared.ReadBackNs
}

// takeStaged returns the task that ends the oldest move.
func (c *Coder) takeStaged() *task {
	s := c.staged[0]
	c.staged = slices.Delete(c.staged, 0, 1)
	return &task{name: s.name, action: confirm, walk: s.walk, placed: s.placed, staged: s}
}

// dropStaged gives moves up, and deletes their new copies.
func (c *Coder) dropStaged(match func(*staged) bool) {
	var garbage []placedShard
	c.staged = slices.DeleteFunc(c.staged, func(s *staged) bool {
		drop := match(s)
		if drop {
			garbage = append(garbage, s.placed...)
		}
		if drop && s.recoding != nil {
			c.resting.miss(c.env.Now, c.Log.Last())
		}
		return drop
	})
	c.delete(garbage)
}

// readBack has the new copies read, and logs the map that names them if all are sound. Otherwise it
// lengthens the given pause, and the move is repeated later.
func (c *Coder) readBack(t *task, s *staged, pause *backoff) {
	// current returns the object's map, or nil if it no longer has the shards that were copied.
	current := func() *blockmap.Map {
		if m := c.stateOf(t.name).blocks; m != nil && slices.Equal(m.Shards, s.from) {
			return m
		}
		return nil
	}
	m := current()
	if m == nil {
		c.finish(t)
		return
	}
	var copies []blockmap.Shard
	for _, p := range s.plan {
		copies = append(copies, s.to[p.index])
	}
	c.readCopies(t, copies, m.ShardBytes(), pause, func() {
		c.whenAllowed(t, func() bool {
			if m := current(); m != nil {
				c.scrub.Mended += uint64(c.mends(t.name, s.to))
				m.Shards, *pause = s.to, backoff{}
				c.log(t, m.Step())
			}
			return true
		})
	})
}

// readCopies has new shards read by their holders. Unless all are sound, it lengthens the pause and abandons the task.
func (c *Coder) readCopies(t *task, copies []blockmap.Shard, size uint64, pause *backoff, then func()) {
	x := c.newExchange()
	for _, shard := range copies {
		c.askShard(x, t.name, shard, 0, size, wire.ShardForReadBack)
	}
	x.poll = func() {
		if x.awaitsReply() && x.age() < taskPatienceNs {
			return
		}
		x.close()
		for i, k := range x.calls {
			if k.reply == nil || k.reply.Status != wire.ShardOK || k.reply.CRC != copies[i].CRC {
				pause.fail(c.env.Now, maxPutPauseNs)
				c.abandon(t)
				return
			}
		}
		then()
	}
}
