package coder

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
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
		if len(names) < maxLostNames && len(c.sound(d.blocks.Shards, c.worstRow(d, down), down)) < d.blocks.K && !slices.Contains(names, d.name) {
			names = append(names, d.name)
		}
	}
	return names
}

// unusable returns the bytes that each shard is known to lack. A shard whose holder is in a worse
// state than the given one lacks all. The damage may be nil.
func (c *Coder) unusable(m *blockmap.Map, d *damage, worst sourceState) []lostdata.Ranges {
	lacks := make([]lostdata.Ranges, len(m.Shards))
	for i, s := range m.Shards {
		if c.holderState(s.Holder) > worst {
			lacks[i] = wholeShard()
		} else if d != nil {
			lacks[i] = d.bad[s.ID]
		}
	}
	return lacks
}

// worstRow lists the damaged shards in the row that has the fewest usable ones. The damage may be nil.
func (c *Coder) worstRow(d *damage, worst sourceState) []wire.Version {
	if d == nil {
		return nil
	}
	if len(d.ids) == 1 {
		return d.ids
	}
	lacks := c.unusable(d.blocks, d, worst)
	for n := len(lacks); n > 0; n-- {
		if rows := lostdata.InAtLeast(n, lacks...); len(rows) > 0 {
			return slices.DeleteFunc(slices.Clone(d.ids), func(id wire.Version) bool { return !d.bad[id].Touches(rows[0].Off, 1) })
		}
	}
	return nil
}

// DivideLost divides the coded bytes of an object that has rows with fewer than K blocks. The missing
// data blocks of those rows are lost, with the frames that touch them. The others are readable.
// The inspection may be nil.
func (c *Coder) DivideLost(name string, in *Inspection) (lost, readable lostdata.Ranges) {
	d := c.damageWith(name, in)
	if !c.lostWith(name, d) {
		return nil, nil
	}
	m, err := c.Objects.BlockMap(name)
	if err != nil {
		return []wire.Extent{{Len: wire.MaxObjectBytes}}, nil
	}
	lacks := c.unusable(m, d, down)
	undecodable := lostdata.InAtLeast(m.M+1, lacks...)
	for i := range lacks {
		lacks[i] = lostdata.InAtLeast(2, lacks[i], undecodable)
	}
	missing := func(p blockmap.Part) bool { return lacks[p.Shard].Touches(p.Off, p.Len) }
	for off, end := range m.Runs(0, m.Size) {
		for from, to := range m.Units(off, end) {
			if slices.ContainsFunc(m.Parts(from, to), missing) {
				lost = append(lost, lostdata.Between(from, to)...)
			} else {
				readable = append(readable, lostdata.Between(from, to)...)
			}
		}
	}
	return lost.Union(nil), readable.Union(nil)
}

// MayReturn reports whether a lost object has shards on OSDs that are out, but still have their disks.
func (c *Coder) MayReturn(name string, in *Inspection) bool {
	m, err := c.Objects.BlockMap(name)
	isOut := func(s blockmap.Shard) bool { return c.holderState(s.Holder) == out }
	return err == nil && c.lostWith(name, c.damageWith(name, in)) && slices.ContainsFunc(m.Shards, isOut)
}
