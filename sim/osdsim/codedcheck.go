package osdsim

import (
	"bytes"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/mon"
	"github.com/capstan-fs/capstan/osd"
	"github.com/capstan-fs/capstan/wire"
)

// blockMap is the xattr ec.map as docs/formats.md describes it.
type blockMap struct {
	Generation wire.Version
	K, M       int
	Size       uint64
	Shards     []struct {
		Holder wire.Member
		ID     wire.Version
		CRC    uint32
	}
	Blocks []byte
	Frames *wire.FrameTable `wire:"optional,4"`
	Tried  bool             `wire:"optional,4"`
}

// names lists the store's names of the shards. The map may be nil.
func (m *blockMap) names(object string) (names []string) {
	for i := 0; m != nil && i < len(m.Shards); i++ {
		names = append(names, fmt.Sprintf("%s#%016x%016x", object, m.Shards[i].ID.Interval, m.Shards[i].ID.N))
	}
	return names
}

type objectVersion struct {
	name    string
	version wire.Version
}

type committedMap struct {
	*blockMap
	by wire.Version
}

type shardOf struct {
	generation objectVersion
	index      int
}

// watchedStore shows each transaction to the checker.
type watchedStore struct {
	osd.Store
	n *node
}

func (s watchedStore) Submit(t *osd.Txn, done func(error)) {
	p := s.n.w.coded
	if p == nil || t.PG.Pool&^shardPool != p.id {
		s.Store.Submit(t, done)
		return
	}
	if t.PG.Pool == p.id && len(t.Append) == 1 && len(t.Objs) == 1 {
		p.logging(s.n, t, done)
		return
	}
	for _, o := range t.Objs {
		if t.PG.Pool != p.id && o.Remove {
			p.deleting(s.n, o.Name)
		}
	}
	s.Store.Submit(t, done)
}

func (p *codedPool) deleting(n *node, shard string) {
	p.deleted[shard] = true
	if object, _, _ := strings.Cut(shard, "#"); slices.Contains(p.current[object].names(object), shard) {
		p.w.fail("EC4: osd.%d deletes %s, which the committed map names", n.id, shard)
	}
}

// logging submits an entry. The primary is the first to do so.
func (p *codedPool) logging(n *node, t *osd.Txn, done func(error)) {
	name := t.Objs[0].Name
	key := objectVersion{name, t.Append[0].Version}
	if _, known := p.logged[key]; known {
		n.store.Submit(t, done)
		return
	}
	old := p.mapOn(n, t.PG, name)
	local, readErr := content(n.store, t.PG, name)
	extents := n.store.Extents(t.PG, name)
	p.checkAttempt(n, t, old)
	n.store.Submit(t, done)
	m := p.mapOn(n, t.PG, name)
	p.logged[key] = m
	if m == nil {
		return
	}
	fresh := old == nil || old.Generation != m.Generation
	p.checkPlaced(name, m, fresh)
	if fresh {
		p.w.res.Encoded++
	}
	if fresh && m.Frames != nil {
		p.w.res.Compressed++
		p.checkSaving(name, m)
	}
	var entry wire.LogEntry
	if err := wire.Unmarshal(t.Append[0].Rec, &entry); err != nil {
		p.w.fail("entry %v: %v", key.version, err)
	}
	if fresh && entry.Client.Kind == wire.KindClient { // it replaces the local blocks; its writer checks the result
		p.w.res.DirectWrites++
	} else if fresh && readErr == nil {
		p.checkFreed(name, m, local, extents)
	}
}

func (p *codedPool) mapOn(n *node, pg wire.PGID, name string) *blockMap {
	b, ok := n.store.Xattr(pg, name, "ec.map")
	if !ok {
		return nil
	}
	m := new(blockMap)
	if err := wire.Unmarshal(b, m); err != nil {
		p.w.fail("the block map of %s: %v", name, err)
		return nil
	}
	return m
}

// checkPlaced looks at the shards that a map is the first to name.
func (p *codedPool) checkPlaced(object string, m *blockMap, fresh bool) {
	pg, holders := wire.PGID{Pool: p.id | shardPool}, map[wire.Member]bool{}
	for i, name := range m.names(object) {
		s, n := m.Shards[i], p.w.nodes[m.Shards[i].Holder.ID]
		if holders[s.Holder] {
			p.w.fail("EC7: osd.%d has two shards of %s", n.id, object)
		}
		holders[s.Holder] = true
		if p.seen[name] {
			continue
		}
		p.seen[name] = true
		if !fresh {
			p.w.res.Rebuilt++
		}
		if p.deleted[name] {
			continue // committed judges that: a deposed primary may do this
		}
		if !n.store.Kept(pg, name, s.ID) && !slices.Contains(p.harmed, n) {
			p.w.fail("EC2: a map names %s, which is not durable on osd.%d", name, n.id)
		}
		data, err := content(n.store, pg, name)
		if err != nil || len(data) == 0 {
			continue
		}
		key := shardOf{objectVersion{object, m.Generation}, i}
		if first, ok := p.contents[key]; ok && !bytes.Equal(first, data) {
			p.w.fail("EC1: shard %d of %s has other bytes on osd.%d than it had before", i, object, n.id)
		}
		p.contents[key] = data
	}
}

// checkFreed compares the local blocks that a new generation replaces with its data shards.
func (p *codedPool) checkFreed(object string, m *blockMap, local []byte, extents []wire.Extent) {
	var data []byte
	for i := range m.K {
		shard, ok := p.contents[shardOf{objectVersion{object, m.Generation}, i}]
		if !ok {
			return // it has rotted already
		}
		data = append(data, shard...)
	}
	if m.Frames != nil {
		var err error
		if data, err = expandAsDocumented(m.Frames, data); err != nil {
			p.w.fail("CP1: the local bytes of %s are freed, and its frames are wrong: %v", object, err)
			return
		}
	}
	for _, e := range extents {
		if end := e.Off + e.Len; end > m.Size || !bytes.Equal(local[e.Off:end], data[e.Off:end]) {
			p.w.fail("EC3: the local bytes %d to %d of %s are freed, and the shards lack them", e.Off, end, object)
		}
	}
}

func (p *codedPool) committed(pg wire.PGID, h *wire.LogEntry) {
	if p == nil || pg.Pool != p.id || h.After == h.Prior || !p.current[h.Object].by.Less(h.Version) {
		return
	}
	m := p.logged[objectVersion{h.Object, h.Version}]
	p.current[h.Object] = committedMap{m, h.Version}
	for _, name := range m.names(h.Object) {
		if p.deleted[name] {
			p.w.fail("EC4: %v commits a map that names the deleted shard %s", h.Version, name)
		}
	}
}

// final scrubs, waits for EC8, and reads everything.
func (p *codedPool) final() {
	w := p.w
	// A quarantine can outlast the faults, and its OSD be out by now. A read may then fail (guarantees.md).
	isAway := func(n *node) bool { return !n.gone && !w.mon.M.OSDs[n.id].Up }
	for i := 0; i < 600 && w.err == nil && slices.ContainsFunc(w.nodes, isAway); i++ {
		w.runFor(second)
	}
	for _, x := range p.rowObjects {
		x.acceptLosses()
	}
	if w.opt.Seed%5 != 0 {
		p.set(p.profile)
	}
	for i := 0; i < 200 && w.err == nil && (i < 3 || p.unsettled() != ""); i++ {
		for num := range p.pool().PGNum {
			pg := wire.PGID{Pool: p.id, Num: num}
			if primary := w.mon.M.PGs[pg].Primary; i%20 == 1 && primary != wire.NoOSD {
				_ = w.nodes[primary].core.Scrub(pg, true, true) // one that runs already will do
			}
		}
		w.runFor(second)
	}
	if why := p.unsettled(); why != "" {
		w.fail("EC8: %s\n%s", why, w.states())
	}
	left := len(p.writers)
	for _, x := range p.writers {
		x.readAll(x.snapshots, func() { left-- })
	}
	for i := 0; i < 60 && left > 0 && w.err == nil; i++ {
		w.runFor(second)
	}
	if left > 0 {
		w.fail("EC6: the last reads of the coded pool are not answered\n%s", w.states())
	}
	// Beside a broken object, the reports do not show when encoding has ended. Replicas differ until then.
	for i, entries := 0, -1; p.hadBroken && i < 20 && entries != len(p.logged) && w.err == nil; i++ {
		entries = len(p.logged)
		w.runFor(15 * second)
	}
	if w.opt.Seed%4 == 0 && w.err == nil {
		p.remove()
	}
}

// remove removes the pool, after which no OSD may keep anything of it.
func (p *codedPool) remove() {
	w := p.w
	clear(p.current)
	w.mon.now(&mon.PoolRemove{Name: codedName, ID: p.id})
	w.runFor(10 * second)
	for _, n := range w.nodes {
		if !n.gone && slices.ContainsFunc(n.store.PGs(), func(pg wire.PGID) bool { return pg.Pool&^shardPool == p.id }) {
			w.fail("EC8: the pool was removed, and osd.%d has the PGs %v", n.id, n.store.PGs())
		}
	}
}

// unsettled says what differs from a pool at rest: all shards sound and in place, and no others.
func (p *codedPool) unsettled() string {
	w, hidden := p.w, wire.PGID{Pool: p.id | shardPool}
	if why := w.unsettled(); why != "" {
		return why
	}
	named, objects, profile := map[string]bool{}, uint64(0), p.pool().Coding
	for _, object := range slices.Sorted(maps.Keys(p.current)) {
		m, wanted := p.current[object], w.mon.M.Holders(w.mon.M.PGOf(wire.ObjectID{Pool: p.id, Name: object}))
		for i, name := range m.names(object) {
			s := m.Shards[i]
			named[name] = true
			// Shards of an earlier profile do not move. They are reported as waiting, unless their object is broken.
			misplaced := m.K == profile.K && m.M == profile.M && !slices.Contains(wanted, s.Holder.ID)
			if !w.nodes[s.Holder.ID].store.Sound(hidden, name, s.ID) || misplaced {
				return fmt.Sprintf("shard %s on osd.%d is damaged or misplaced; the holders are %v", name, s.Holder.ID, wanted)
			}
		}
		if m.blockMap != nil {
			objects++
		}
	}
	for _, n := range w.nodes {
		for _, o := range n.store.ListObjects(hidden, "", 1000) {
			if !named[o.Name] && !n.gone {
				return fmt.Sprintf("osd.%d keeps %s, which no map names", n.id, o.Name)
			}
		}
	}
	for _, s := range p.reports() {
		if s == nil || !s.Counted || s.Degraded+s.Misplaced+s.Lost > 0 || s.WaitingBytes > 0 {
			return fmt.Sprintf("a primary reports %+v", s)
		}
		objects -= s.Objects
	}
	if objects != 0 {
		return fmt.Sprintf("the primaries' count of coded objects is off by %d", -int64(objects))
	}
	return ""
}

// committed passes on an entry that this OSD has committed. Each part of a split PG has the whole log, and
// commits or cuts its uncommitted end by itself. Only the part that has the object decides about its map.
func (n *node) committed(pg wire.PGID, h *wire.LogEntry) {
	if n.w.outage.forked[pg] {
		return
	}
	n.w.committed(pg, h)
	now := n.w.mon.M.PGOf(wire.ObjectID{Pool: pg.Pool, Name: h.Object})
	if pgNum := osd.DividedFor(n.store, pg); pgNum == 0 || clustermap.SplitFrom(now.Num, pgNum) == pg.Num {
		n.w.coded.committed(pg, h)
	}
}
