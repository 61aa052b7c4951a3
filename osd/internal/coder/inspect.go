package coder

import (
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/osd/internal/blockmap"
	"github.com/capstan-fs/capstan/wire"
)

// The damage list is bounded, so a holder that lacks more shards than it can take never passes its audit.
// An operation that must know an object's losses then asks for those shards itself, and keeps the answers.

// unaudited reports whether the damage list may lack shards that a running holder has lost.
func (c *Coder) unaudited(s blockmap.Shard) bool {
	if !c.env.Map.IsUp(s.Holder) {
		return false
	}
	standing := c.auditeeOf(s.Holder).standing
	return standing == lacking || standing == unchecked
}

// Unchecked reports whether an object may lack shards of which only an Inspection would tell.
func (c *Coder) Unchecked(name string) bool {
	if !c.refresh() {
		return false
	}
	m := c.stateOf(name).blocks
	return m != nil && slices.ContainsFunc(m.Shards, c.unaudited)
}

// AnyUnchecked reports whether that holds for some object that the census has passed.
func (c *Coder) AnyUnchecked() bool {
	return c.refresh() && slices.ContainsFunc(c.tally.groups, func(g *group) bool {
		return slices.ContainsFunc(g.shards, c.unaudited)
	})
}

// Inspection finds the missing shards of a few objects for one operation. Like that, it ends with the interval.
type Inspection struct {
	running bool
	missing map[string][]wire.Version // by object
}

// Inspect asks for the unchecked shards of some objects. If the result is Running, it calls then in a later
// step, when each holder has answered or is down. It returns nil if it is too busy to ask.
func (c *Coder) Inspect(names []string, then func()) *Inspection {
	var probes []probe
	for _, name := range names {
		if !c.Unchecked(name) {
			continue
		}
		m := c.stateOf(name).blocks
		for _, s := range m.Shards {
			if c.unaudited(s) {
				probes = append(probes, probe{name: name, shard: s, bytes: m.ShardBytes()})
			}
		}
	}
	if len(probes) == 0 {
		return &Inspection{}
	}
	if len(c.exchanges) >= maxExchanges {
		return nil
	}
	in := &Inspection{running: true, missing: map[string][]wire.Version{}}
	x := c.newExchange()
	for _, p := range probes {
		c.askShard(x, p.name, p.shard, 0, p.bytes, wire.ShardForStat)
	}
	x.poll = func() {
		if x.awaitsReply() {
			return
		}
		x.close()
		for i, p := range probes {
			if reply := x.calls[i].reply; reply != nil && !p.confirmedBy(reply) {
				in.missing[p.name] = append(in.missing[p.name], p.shard.ID)
			}
		}
		in.running = false
		then()
	}
	return in
}

// Running reports whether answers are still due.
func (in *Inspection) Running() bool { return in.running }

// damageWith adds to the known damage of an object what an inspection has found. The inspection and the
// result may be nil. The damage list does not change.
func (c *Coder) damageWith(name string, in *Inspection) *damage {
	known := c.damageOf(name)
	if in == nil || len(in.missing[name]) == 0 {
		return known
	}
	m := c.stateOf(name).blocks
	if m == nil {
		return known
	}
	d := &damage{name: name, blocks: m, bad: map[wire.Version]lostdata.Ranges{}}
	if known != nil {
		d.ids = slices.Clone(known.ids)
		maps.Copy(d.bad, known.bad)
	}
	for _, id := range in.missing[name] {
		if !m.Names(id) {
			continue
		}
		d.bad[id] = wholeShard()
		if !slices.Contains(d.ids, id) {
			d.ids = append(d.ids, id)
		}
	}
	return d
}
