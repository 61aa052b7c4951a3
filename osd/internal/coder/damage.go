package coder

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxDamaged limits the damaged objects that a PG remembers. The next audit or scrub finds the
	// others, and inspect.go answers for them meanwhile.
	maxDamaged       = 1024
	maxRepairPauseNs = 3600 * second
)

// damage is an object with shards that their holders lack or cannot read.
type damage struct {
	name   string
	blocks *blockmap.Map
	ids    []wire.Version
	bad    map[wire.Version]lostdata.Ranges // by id: the bytes that are known to be unreadable
	pause  backoff
}

func (c *Coder) damageOf(name string) *damage {
	if i := slices.IndexFunc(c.damage, func(d *damage) bool { return d.name == name }); i >= 0 {
		return c.damage[i]
	}
	return nil
}

func (c *Coder) damagedIDs(name string) []wire.Version {
	if d := c.damageOf(name); d != nil {
		return d.ids
	}
	return nil
}

func (c *Coder) dueDamage() *damage {
	if i := slices.IndexFunc(c.damage, func(d *damage) bool { return c.env.Now >= d.pause.until }); i >= 0 {
		return c.damage[i]
	}
	return nil
}

// wholeShard covers a shard of any size.
func wholeShard() lostdata.Ranges { return lostdata.Between(0, wire.MaxObjectBytes) }

// badRanges returns the bytes of a shard that a failed read shows to be unusable.
func badRanges(r *wire.ShardReply) lostdata.Ranges {
	if bad := lostdata.Ranges(nil).Union(r.Bad.All()); r.Status == wire.ShardCorrupt && len(bad) > 0 {
		return bad.Blocks()
	}
	return wholeShard()
}

// noteDamage queues a shard for rebuilding. If all of it was read, bad replaces what was known. It
// reports false if the object no longer needs the shard.
func (c *Coder) noteDamage(name string, id wire.Version, bad lostdata.Ranges, readAll bool) bool {
	m := c.stateOf(name).blocks
	if !m.Names(id) {
		return false
	}
	d := c.damageOf(name)
	if d == nil && len(c.damage) < maxDamaged {
		d = &damage{name: name, blocks: m, bad: map[wire.Version]lostdata.Ranges{}}
		c.damage = append(c.damage, d)
	}
	if d == nil {
		return true
	}
	if !readAll {
		bad = bad.Union(d.bad[id])
	}
	d.bad[id] = bad
	if !slices.Contains(d.ids, id) {
		d.ids, d.pause = append(d.ids, id), backoff{}
	}
	return true
}

// updateDamage forgets the shards that an object's new map does not name, and those that are sound.
func (c *Coder) updateDamage(name string, m *blockmap.Map, sound ...wire.Version) {
	d := c.damageOf(name)
	if d == nil {
		return
	}
	d.blocks = m
	d.ids = slices.DeleteFunc(d.ids, func(id wire.Version) bool { return !m.Names(id) || slices.Contains(sound, id) })
	maps.DeleteFunc(d.bad, func(id wire.Version, _ lostdata.Ranges) bool { return !slices.Contains(d.ids, id) })
	if len(d.ids) == 0 {
		c.damage = slices.DeleteFunc(c.damage, func(other *damage) bool { return other == d })
	}
}

// mends counts the damaged shards of an object that are not among next.
func (c *Coder) mends(name string, next []blockmap.Shard) (n int) {
	for _, id := range c.damagedIDs(name) {
		if !slices.ContainsFunc(next, func(s blockmap.Shard) bool { return s.ID == id }) {
			n++
		}
	}
	return n
}

// Scrubbed is what the present or last check of the shards has found.
type Scrubbed struct {
	Running bool
	Deep    bool
	Bad     uint64 // shards
	Mended  uint64 // shards
	Lost    uint64 // objects
	Unread  uint64 // objects of which a holder has not answered, although its disk may be there

	upTo string // the name of the last object before the first of those
}

// Scrub begins to check the shards of the objects after a name. In a deep scrub the holders read them.
func (c *Coder) Scrub(deep bool, after string) {
	c.scrub = Scrubbed{Deep: deep, upTo: after}
	if c.refresh() {
		c.checks.restart()
		c.checks.cursor = after
		c.seekTurn()
	}
}

// Checked implements scrub.Shards.
func (c *Coder) Checked() (upTo string, running, gaps bool) {
	return c.scrub.upTo, c.checks.running() || c.task != nil && c.task.walk == &c.checks, c.scrub.Unread > 0
}

// noteChecked follows the check of an object in a scrub.
func (s *Scrubbed) noteChecked(name string, isWhole bool) {
	if !isWhole {
		s.Unread++
	} else if s.Unread == 0 {
		s.upTo = name
	}
}

// Scrubbed reports on the scrub, which includes the first attempt to rebuild what it has found.
func (c *Coder) Scrubbed() Scrubbed {
	s := c.scrub
	untried := slices.ContainsFunc(c.damage, func(d *damage) bool { return d.pause.span == 0 })
	repairing := c.task != nil && c.damageOf(c.task.name) != nil
	s.Running = c.checks.running() || c.task != nil && c.task.action == check || s.Bad > s.Mended && (untried || repairing)
	return s
}

// check compares the CRCs of an object's shards with its map. No data crosses the network.
func (c *Coder) check(t *task, m *blockmap.Map) {
	x, use := c.newExchange(), wire.ShardForStat
	scrubbing := t.walk != nil // otherwise it is a recheck
	if c.scrub.Deep || !scrubbing {
		use = wire.ShardForVerify
	}
	for _, s := range m.Shards {
		c.askShard(x, t.name, s, 0, m.ShardBytes(), use)
	}
	x.poll = func() {
		if x.awaitsReply() && x.age() < taskPatienceNs {
			return
		}
		x.close()
		allAnswered, missed := true, false
		for i, k := range x.calls {
			switch s := m.Shards[i]; {
			case k.reply == nil || !c.env.Map.IsUp(s.Holder):
				allAnswered = false
				missed = missed || !c.env.Map.StoreGone(s.Holder)
			case k.reply.Status != wire.ShardOK || k.reply.CRC != s.CRC:
				if c.noteDamage(t.name, s.ID, badRanges(k.reply), true) && scrubbing {
					c.scrub.Bad++
				}
			case use == wire.ShardForVerify:
				c.updateDamage(t.name, c.stateOf(t.name).blocks, s.ID)
			}
		}
		if allAnswered && use == wire.ShardForVerify {
			c.endRecheck(t.name)
		}
		if scrubbing {
			c.scrub.noteChecked(t.name, !missed)
		}
		if c.Lost(t.name) && scrubbing {
			c.scrub.Lost++
		}
		c.finish(t)
	}
}
