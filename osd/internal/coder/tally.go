package coder

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/erasure"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// tally sums up the objects that the census has passed. Each later change corrects it, so that a
// failure of a holder needs no walk to be judged.
type tally struct {
	objects, bytes, shardBytes, waiting, broken int64
	compressedBytes, compressionSaving          int64
	groups                                      []*group
}

// group counts the objects whose shards are on the same OSDs. A PG has one, and a few more while
// shards move.
type group struct {
	code    erasure.Code
	shards  []blockmap.Shard // only their holders, sorted
	objects int64
}

func (t *tally) add(s objectState, sign int64) {
	t.waiting += sign * int64(s.waiting)
	if s.broken {
		t.broken += sign
	}
	m := s.blocks
	if m == nil {
		return
	}
	t.objects += sign
	t.bytes += sign * int64(m.Bytes())
	t.shardBytes += sign * int64(len(m.Shards)) * int64(m.ShardBytes())
	if m.Compressed() {
		t.compressedBytes += sign * int64(m.Bytes())
		t.compressionSaving += sign * int64(s.saving)
	}
	shards := make([]blockmap.Shard, len(m.Shards))
	for i, s := range m.Shards {
		shards[i].Holder = s.Holder
	}
	slices.SortFunc(shards, func(a, b blockmap.Shard) int {
		return cmp.Or(cmp.Compare(a.Holder.ID, b.Holder.ID), bytes.Compare(a.Holder.UUID[:], b.Holder.UUID[:]))
	})
	i := slices.IndexFunc(t.groups, func(g *group) bool { return g.code == m.Code() && slices.Equal(g.shards, shards) })
	if i < 0 {
		i, t.groups = len(t.groups), append(t.groups, &group{code: m.Code(), shards: shards})
	}
	if t.groups[i].objects += sign; t.groups[i].objects == 0 {
		t.groups = slices.Delete(t.groups, i, i+1)
	}
}

func (c *Coder) anyMovable() bool {
	return slices.ContainsFunc(c.tally.groups, func(g *group) bool {
		plan := c.transfers(g.code, g.shards, nil)
		return len(plan) > 0 && (plan[0].rebuilds || c.env.Now >= c.movesPause.until)
	})
}

// holderIDs lists the OSDs that have shards of this PG, or may get some.
func (c *Coder) holderIDs() (ids []wire.OSDID) {
	if c.basis.coding.On() || len(c.tally.groups) > 0 {
		ids = slices.Clone(c.wanted)
	}
	for _, g := range c.tally.groups {
		for _, s := range g.shards {
			if !c.env.Map.StoreGone(s.Holder) {
				ids = append(ids, s.Holder.ID)
			}
		}
	}
	if c.task != nil {
		for _, p := range c.task.placed {
			ids = append(ids, p.holder.ID)
		}
	}
	for _, s := range c.staged {
		for _, p := range s.placed {
			if !slices.Contains(ids, p.holder.ID) {
				ids = append(ids, p.holder.ID)
			}
		}
	}
	for _, w := range c.direct {
		for _, s := range w.m.Shards {
			ids = append(ids, s.Holder.ID)
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// sound lists the holders of the shards that are undamaged and in no worse a state than the given one.
func (c *Coder) sound(shards []blockmap.Shard, damaged []wire.Version, worst sourceState) (holders []wire.OSDID) {
	for _, s := range shards {
		if c.holderState(s.Holder) <= worst && !slices.Contains(damaged, s.ID) {
			holders = append(holders, s.Holder.ID)
		}
	}
	return holders
}

// leastSpare is the fewest shards beyond K that an object can read now, among those that can be read.
func (c *Coder) leastSpare() int {
	least := math.MaxInt8
	note := func(spare int) {
		if spare >= 0 {
			least = min(least, spare)
		}
	}
	for _, g := range c.tally.groups {
		note(len(c.sound(g.shards, nil, unasked)) - g.code.K)
	}
	if d := c.dueDamage(); d != nil {
		note(len(c.sound(d.blocks.Shards, c.worstRow(d, unasked), unasked)) - d.blocks.K)
	}
	return least
}

// Lost reports whether a row of an object has fewer than K good blocks on OSDs that are up or expected back.
func (c *Coder) Lost(name string) bool { return c.lostWith(name, c.damageOf(name)) }

// lostWith is Lost for the given damage, which may be nil.
func (c *Coder) lostWith(name string, d *damage) bool {
	m, err := c.Objects.BlockMap(name)
	return err != nil || m != nil && len(c.sound(m.Shards, c.worstRow(d, down), down)) < m.K
}

// spareDomains is how many failure domains may fail, the worst ones, with k of the holders left.
func (c *Coder) spareDomains(holders []wire.OSDID, k int) int32 {
	layout, counts := c.env.Map.ShardLayout(c.Set.PG.Pool), map[int32]int{}
	for _, id := range holders {
		counts[layout.DomainOf(id)]++
	}
	spare, left := int32(-1), len(holders)
	for _, n := range slices.Backward(slices.Sorted(maps.Values(counts))) {
		if left < k {
			break
		}
		spare, left = spare+1, left-n
	}
	return spare
}

// Stat describes the coded objects of the PG. It returns nil if the pool has never had any.
func (c *Coder) Stat() *wire.CodingStat {
	if !c.refresh() {
		return nil
	}
	t := &c.tally
	s := &wire.CodingStat{Counted: c.counted(), Objects: uint64(t.objects), Bytes: uint64(t.bytes),
		ShardBytes: uint64(t.shardBytes), WaitingBytes: uint64(max(t.waiting, 0)), Lost: uint64(t.broken),
		SpareOSDs: math.MaxInt8, SpareDomains: math.MaxInt8, Holders: c.holderIDs()}
	s.CompressedBytes, s.CompressionSaving = c.Compressed()
	if s.WaitingBytes > 0 {
		s.Waits = c.obstacle(c.usualConversion())
	}
	if s.Waits == "" && s.CompressedBytes > 0 && c.basis.coding.On() && !c.basis.coding.Compresses() {
		s.Waits = c.obstacle(expand)
	}
	// judge returns whether such objects are degraded, and whether they are lost.
	judge := func(k int, shards []blockmap.Shard, d *damage) (bool, bool) {
		up := slices.DeleteFunc(c.sound(shards, c.worstRow(d, unasked), unasked), c.doubted)
		s.SpareOSDs, s.SpareDomains = min(s.SpareOSDs, int32(len(up)-k)), min(s.SpareDomains, c.spareDomains(up, k))
		return len(up) < len(shards), len(c.sound(shards, c.worstRow(d, down), down)) < k
	}
	count := func(sum *uint64, n int64, when bool) {
		if when {
			*sum += uint64(n)
		}
	}
	for _, g := range t.groups {
		degraded, lost := judge(g.code.K, g.shards, nil)
		count(&s.Degraded, g.objects, degraded)
		count(&s.Lost, g.objects, lost)
		count(&s.Misplaced, g.objects, slices.ContainsFunc(g.shards, func(s blockmap.Shard) bool {
			return c.env.Map.IsUp(s.Holder) && !slices.Contains(c.wanted, s.Holder.ID)
		}))
	}
	for _, d := range c.damage { // unless its group has counted it
		wasDegraded, wasLost := judge(d.blocks.K, d.blocks.Shards, nil)
		_, lost := judge(d.blocks.K, d.blocks.Shards, d)
		count(&s.Degraded, 1, !wasDegraded)
		count(&s.Lost, 1, lost && !wasLost)
	}
	if s.Waits == "" && (s.WaitingBytes > 0 && c.encodingPause.refused || s.Misplaced > 0 && c.movesPause.refused) {
		s.Waits = fmt.Sprintf("osd.%d is nearly full", c.fullHolder)
	}
	if s.Waits == "" && s.WaitingBytes > 0 && c.heldBack {
		s.Waits = "the old shards cannot be freed yet (PG_UNCONFIRMED)"
	}
	s.LostNames = c.lostNames(s.Lost)
	if len(t.groups) == 0 && len(c.damage) == 0 {
		s.SpareOSDs, s.SpareDomains = 0, 0
	}
	return s
}
