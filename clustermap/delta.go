package clustermap

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// osdDelta is what changed between two OSDMaps, in whole entries: its size follows the
// change and not the map. It may span any number of epochs.
type osdDelta struct {
	_msgpack  struct{} `msgpack:",as_array"`
	From, To  wire.Epoch
	Cluster   wire.UUID
	Crush     *crush.Map // nil: as before
	Pools     []Pool
	PoolsGone []uint32
	OSDs      []OSD
	OSDsGone  []wire.OSDID
	PGs       []pgRecord
	PGsGone   []wire.PGID
	Block     []blockRecord
	Unblock   []wire.Instance
	Full      bool
	NearFull  bool
	LastGone  uint32

	Exceptions  *exceptionEdit `wire:"optional,3"` // if set, Crush comes without exceptions
	FenceFloor  wire.Epoch     `wire:"optional,3"`
	DeferSplits bool           `wire:"optional,3"`
	Losses      []Loss         `wire:"optional,4"` // all of them; none: as before
	Eras        *eraList       `wire:"optional,7"` // nil: as before
	FromMaker   uint64         `wire:"optional,7"` // the leadership that has made From; 0: unknown
}

// exceptionEdit replaces the exceptions of some CRUSH inputs.
type exceptionEdit struct {
	_msgpack struct{} `msgpack:",as_array"`
	Inputs   []uint64
	With     []crush.Exception
}

// WireVersion: as osdMapRecord's.
func (*osdDelta) WireVersion() byte { return 3 }

// EncodeDelta gives the bytes that turn old into m.
func (m *OSDMap) EncodeDelta(old *OSDMap) []byte {
	level := wire.Level1
	if m.FenceFloor != old.FenceFloor || m.DeferSplits != old.DeferSplits || m.mentionsCoding() {
		level = wire.Level3
	}
	changes := m.ChangesSince(old)
	if changes.Losses || m.UsesCompression() {
		level = wire.Level4
	}
	if slices.ContainsFunc(changes.PGs, func(pg wire.PGID) bool { return m.PGs[pg].needsLevel7() }) || m.mentionsRefusal() || changes.Eras {
		level = wire.Level7
	}
	return m.EncodeChanges(changes, level)
}

// EncodeChanges gives the delta from epoch c.From to m, for a peer of the given level.
func (m *OSDMap) EncodeChanges(c Changes, level wire.Level) []byte {
	d := osdDelta{From: c.From, To: m.Epoch, Cluster: m.Cluster, Full: m.Full, NearFull: m.NearFull, LastGone: m.LastGone}
	if level >= wire.Level3 {
		d.FenceFloor, d.DeferSplits = m.FenceFloor, m.DeferSplits
	}
	if level >= wire.Level4 && c.Losses {
		d.Losses = m.Losses
	}
	if level >= wire.Level7 {
		d.FromMaker = m.MadeBy(c.From).ID
	}
	if level >= wire.Level7 && c.Eras {
		d.Eras = &eraList{Eras: m.Eras}
	}
	if c.Hierarchy || len(c.Excepted) > 0 {
		d.setCrush(m.Crush, c, level)
	}
	d.Pools, d.PoolsGone = pick(m.Pools, c.Pools, func(_ uint32, p Pool) Pool { return poolFor(p, level) })
	d.OSDs, d.OSDsGone = pick(m.OSDs, c.OSDs, func(_ wire.OSDID, o OSD) OSD { return osdFor(o, level) })
	d.PGs, d.PGsGone = pick(m.PGs, c.PGs, func(pg wire.PGID, c PGConfig) pgRecord { return pgRecord{PG: pg, Config: configFor(c, level)} })
	d.Block, d.Unblock = pick(m.Blocklist, c.Blocked, func(i wire.Instance, e BlockEntry) blockRecord { return blockRecord{Instance: i, Entry: e} })
	return encode(&d)
}

func (d *osdDelta) setCrush(m crush.Map, c Changes, level wire.Level) {
	if level < wire.Level3 {
		d.Crush = &m
		return
	}
	d.Exceptions = &exceptionEdit{Inputs: c.Excepted}
	for _, x := range c.Excepted {
		d.Exceptions.With = append(d.Exceptions.With, m.ExceptionsAt(x)...)
	}
	if c.Hierarchy {
		m.Exceptions, d.Crush = nil, &m
	}
}

// pick returns the records of those keys that the table has, and the other keys.
func pick[K comparable, V, R any](table map[K]V, keys []K, record func(K, V) R) (records []R, gone []K) {
	for _, k := range keys {
		if v, ok := table[k]; ok {
			records = append(records, record(k, v))
		} else {
			gone = append(gone, k)
		}
	}
	return records, gone
}

// ApplyDelta gives the map that the delta was made for; old must be the one it starts from.
func (m *OSDMap) ApplyDelta(b []byte) (*OSDMap, error) {
	var d osdDelta
	if err := wire.Unmarshal(b, &d); err != nil {
		return nil, fmt.Errorf("osdmap delta: %w", err)
	}
	if d.From != m.Epoch || d.To < d.From {
		return nil, fmt.Errorf("osdmap delta %d..%d: the map here is %d", d.From, d.To, m.Epoch)
	}
	if m.Contradicts(d.From, d.FromMaker) {
		return nil, fmt.Errorf("osdmap delta %d..%d: the map here is of another history", d.From, d.To)
	}
	n := m.Next()
	n.Epoch, n.Cluster, n.Full, n.NearFull, n.LastGone = d.To, d.Cluster, d.Full, d.NearFull, d.LastGone
	n.FenceFloor = max(m.FenceFloor, d.FenceFloor)
	n.DeferSplits = m.DeferSplits || d.DeferSplits
	if len(d.Losses) > 0 {
		n.Losses = d.Losses
	}
	if d.Eras != nil {
		n.Eras = d.Eras.Eras
	}
	if d.Crush != nil {
		n.Crush = *d.Crush
	}
	if e := d.Exceptions; e != nil {
		n.Crush.Exceptions = m.Crush.Exceptions
		n.Crush = n.Crush.ReplaceExceptions(e.Inputs, e.With)
	}
	d.applyTables(n)
	check := n.CheckDraft
	if len(d.PoolsGone) > 0 || slices.ContainsFunc(d.Pools, func(p Pool) bool { return p.PGNum < m.Pools[p.ID].PGNum }) {
		check = n.Check
	}
	if err := check(); err != nil {
		return nil, err
	}
	return n, nil
}

func (d *osdDelta) applyTables(n *OSDMap) {
	for _, p := range d.Pools {
		n.Pools[p.ID] = p
	}
	for _, id := range d.PoolsGone {
		delete(n.Pools, id)
	}
	for _, o := range d.OSDs {
		n.OSDs[o.ID] = o
	}
	for _, id := range d.OSDsGone {
		delete(n.OSDs, id)
	}
	for _, r := range d.PGs {
		n.SetPG(r.PG, r.Config)
	}
	for _, pg := range d.PGsGone {
		n.RemovePG(pg)
	}
	for _, r := range d.Block {
		n.SetBlocked(r.Instance, r.Entry)
	}
	for _, i := range d.Unblock {
		n.RemoveBlocked(i)
	}
}
