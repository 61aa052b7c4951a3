package osdsim

import (
	"slices"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/wire"
)

// With Options.Code, a second pool is erasure-coded while everything else happens. Its objects have
// one writer each (codedwriter.go), and every transaction is checked against EC1 to EC9 of
// docs/internals/erasure.md (codedcheck.go). At most m OSDs ever lose shards, so no data may be lost.

const (
	codedName   = "coded"
	codeAfter   = 150 * ms
	blockBytes  = 4096
	directBytes = 7 * blockBytes // from which whole objects are encoded directly
	shardPool   = 1 << 31        // marks the hidden PGs that hold shards
)

type codedPool struct {
	w       *World
	id      uint32
	profile clustermap.Coding
	writers []*codedWriter

	rowObjects []*rowObject // with Options.Rows

	harmed []*node // that have lost shards
	wasOut bool    // an OSD has been down and out, so reads may have failed

	hadBroken bool // a report was read without its work that waits

	logged   map[objectVersion]*blockMap // by each entry that changed an object
	current  map[string]committedMap
	contents map[shardOf][]byte
	seen     map[string]bool // stored shards that some map has named
	deleted  map[string]bool
}

// leanCoded adapts any class. The writers know their objects exactly, so none may be fenced or
// refused for lack of space.
func (w *World) leanCoded() {
	w.osds, w.nclients, w.room, w.rotAll = 5+w.fate.IntN(3), min(w.nclients, 2), 0, 0
	w.weight[bFence], w.weight[bRoom] = 0, 0
	w.weight[bCrash]++
	w.faultTime = 20 * second
}

func (w *World) addCodedPool() {
	profiles := []clustermap.Coding{{K: 2, M: 1}, {K: 2, M: 2}, {K: 3, M: 2}, {K: 4, M: 2}}
	profiles = slices.DeleteFunc(profiles, func(c clustermap.Coding) bool { return c.K+c.M >= w.osds })
	p := &codedPool{w: w, id: w.mon.M.LastGone + 1, profile: w.opt.Pool.profile(profiles[w.fate.IntN(len(profiles))]),
		logged: map[objectVersion]*blockMap{}, current: map[string]committedMap{}, contents: map[shardOf][]byte{},
		seen: map[string]bool{}, deleted: map[string]bool{}}
	p.profile.Domain = crush.Host
	if w.opt.Compress {
		p.compress()
	}
	w.mon.now(&mon.Finalize{})
	w.mon.now(&mon.PoolCreate{Name: codedName, Size: 3, MinSize: 2, PGNum: 1, Rule: mon.RuleName})
	w.coded = p
	p.set(p.profile)
	for i := range 3 {
		p.addWriter(i)
	}
	if w.opt.Rows {
		p.addRowObjects()
	}
	w.after(second, p.chaos)
	if w.opt.Filler > 0 {
		w.after(second, p.fill)
	}
}

func (p *codedPool) pool() clustermap.Pool { return p.w.mon.M.Pools[p.id] }

func (p *codedPool) set(c clustermap.Coding) {
	p.w.mon.now(&mon.PoolCode{Name: codedName, Was: p.pool().Coding, Coding: c, Checked: p.w.mon.M.Epoch})
}

// chaos does what concerns only this pool.
func (p *codedPool) chaos() {
	w := p.w
	if w.healed {
		for _, id := range w.mon.M.OSDIDs() {
			if o := w.mon.M.OSDs[id]; o.Reweight != 0 {
				w.mon.now(&mon.OSDPlace{ID: id, In: o.In, Reweight: crush.One})
			}
		}
		return
	}
	n, c := w.nodes[w.fate.IntN(len(w.nodes))], p.pool().Coding
	switch what := w.fate.IntN(12); what {
	case 0, 1, 2, 3:
		p.rot(n)
	case 4:
		if pgNum := p.pool().PGNum; pgNum < 4 {
			w.mon.now(&mon.PoolSplit{Name: codedName, PGNum: pgNum + 1}) // refused unless it is at rest
		}
	case 5, 6:
		p.set(p.varied(c, what == 5))
	case 7, 8:
		if o, ok := w.mon.M.OSDs[n.id]; ok && o.Reweight != 0 {
			w.mon.now(&mon.OSDPlace{ID: n.id, In: o.In, Reweight: crush.One >> w.fate.IntN(5)})
		}
	}
	w.after(w.between(100*ms, 2*second), p.chaos)
}

// varied switches coding on or off, or chooses another profile that survives as much.
func (p *codedPool) varied(c clustermap.Coding, switches bool) clustermap.Coding {
	switch {
	case p.w.opt.Compress:
		return p.variedCompression(c, switches)
	case switches:
		c.Off = !c.Off
	default:
		c.K, c.Off = 2+p.w.fate.IntN(p.profile.K-1), false
	}
	return c
}

// rot damages a shard on n: so that its checksums fail, or so that it is gone.
func (p *codedPool) rot(n *node) {
	pg := wire.PGID{Pool: p.id | shardPool}
	shards := n.store.ListObjects(pg, "", 1000)
	if len(shards) > 0 && p.mayHarm(n) {
		name := shards[p.w.fate.IntN(len(shards))].Name
		p.w.log("shard %s rots on osd.%d", name, n.id)
		n.store.DamageAt(pg, name, p.w.fate.Uint64N(2)*blockBytes, blockBytes)
		p.writeOffRows()
	}
}

// mayHarm reports whether n may lose shards, and notes that it will.
func (p *codedPool) mayHarm(n *node) bool {
	if p != nil && !slices.Contains(p.harmed, n) {
		if len(p.harmed) == p.profile.M {
			return false
		}
		p.harmed = append(p.harmed, n)
	}
	return true
}

func (p *codedPool) mapChanged(m *clustermap.OSDMap) {
	for _, o := range m.OSDs {
		if p != nil && !o.Up && !o.In {
			p.wasOut = true
		}
	}
}

// holds is what `osd drain` waits for: a primary reports shards on n, or has not reported yet.
func (p *codedPool) holds(n *node) bool {
	if p == nil || n.gone {
		return false
	}
	return slices.ContainsFunc(p.reports(), func(s *wire.CodingStat) bool {
		return s == nil || !s.Counted || slices.Contains(s.Holders, n.id)
	})
}

// reports has an element for each PG, which is nil if it has no active primary.
func (p *codedPool) reports() []*wire.CodingStat {
	all := make([]*wire.CodingStat, p.pool().PGNum)
	for num := range all {
		pg := wire.PGID{Pool: p.id, Num: uint32(num)}
		cfg, made := p.w.mon.M.PGs[pg]
		if !made || cfg.Primary == wire.NoOSD || p.w.nodes[cfg.Primary].core == nil {
			continue
		}
		n := p.w.nodes[cfg.Primary]
		for _, s := range n.core.Query(n.clock()) {
			if s.PG == pg.String() && s.Active && s.Interval == cfg.Interval {
				all[num] = s.Coding
				if s.Coding != nil && s.Broken > 0 { // what has no sound replica cannot be encoded
					p.hadBroken = true
					all[num] = new(*s.Coding)
					all[num].WaitingBytes, all[num].Misplaced = 0, 0
				}
			}
		}
	}
	return all
}
