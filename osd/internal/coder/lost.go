package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// maxLostNames limits the lost objects that a PG names in its report. fsck names all.
const maxLostNames = 16

// seekLost walks the PG for the names of lost objects, while the tally knows of more than it has.
func (c *Coder) seekLost() {
	lost := c.tally.broken
	for _, g := range c.tally.groups {
		if len(c.sound(g.shards, nil, down)) < g.code.K {
			lost += g.objects
		}
	}
	c.lost = slices.DeleteFunc(c.lost, func(name string) bool { return !c.Lost(name) })
	if int64(len(c.lost)) >= min(lost, maxLostNames) {
		c.search.listing = false
	} else if c.search.due(c.env.Now) {
		c.search.restart()
	}
	c.advance(&c.search, func(name string, _ objectState) bool {
		if len(c.lost) < maxLostNames && c.Lost(name) && !slices.Contains(c.lost, name) {
			c.lost, c.search.progress = append(c.lost, name), true
		}
		return false
	})
}

func (c *Coder) lostNames(count uint64) []string {
	if count == 0 {
		return nil
	}
	names := slices.Clone(c.lost)
	for _, d := range c.damage {
		if len(names) < maxLostNames && len(c.sound(d.blocks.Shards, d.ids, down)) < d.blocks.K && !slices.Contains(names, d.name) {
			names = append(names, d.name)
		}
	}
	return names
}

// LostRanges returns the bytes of an object that cannot be read for lack of shards.
func (c *Coder) LostRanges(name string) []wire.Extent {
	lost, _ := c.divideLost(name)
	return lost
}

// StrandedRanges returns the other coded bytes of a lost object.
func (c *Coder) StrandedRanges(name string) []wire.Extent {
	_, readable := c.divideLost(name)
	return readable
}

// divideLost divides the coded bytes of an object that has too few shards left to rebuild any. Those
// of the missing data shards are lost, and the others are readable.
func (c *Coder) divideLost(name string) (lost, readable []wire.Extent) {
	if !c.Lost(name) {
		return nil, nil
	}
	m, err := c.Objects.BlockMap(name)
	if err != nil {
		return []wire.Extent{{Len: wire.MaxObjectBytes}}, nil
	}
	missing := func(p blockmap.Part) bool {
		return len(c.sound(m.Shards[p.Shard:p.Shard+1], c.damagedIDs(name), down)) == 0
	}
	for from, to := range m.Runs(0, m.Size) {
		run := wire.Extent{Off: from, Len: to - from}
		if slices.ContainsFunc(m.Parts(from, to), missing) {
			lost = append(lost, run)
		} else {
			readable = append(readable, run)
		}
	}
	return lost, readable
}

// MayReturn reports whether a lost object has shards on OSDs that are out, but still have their disks.
func (c *Coder) MayReturn(name string) bool {
	m, err := c.Objects.BlockMap(name)
	isOut := func(s blockmap.Shard) bool { return c.holderState(s.Holder) == out }
	return err == nil && c.Lost(name) && slices.ContainsFunc(m.Shards, isOut)
}
