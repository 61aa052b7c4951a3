package object

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// A layer may have to take a block or key that no running OSD can read. An OSD that is away has it in
// the head or in a newer layer, its source. The layer records the source's history, so that it can be
// repaired from there.

const (
	// SourcesXattr holds that record.
	SourcesXattr  = "osd.sources"
	sourcesFormat = 1
)

type sourceRecord struct {
	Format  uint8
	Sources []source
}

type source struct {
	Layer   wire.SnapID // 0: the head
	Pieces  wire.Pieces
	History []byte // up to the version from which the pieces were taken
}

// nameBeside returns the source's name, given that of the layer.
func (s *source) nameBeside(layer string) string {
	_, head := wire.ParseLayer(layer)
	if s.Layer == 0 {
		return head
	}
	return wire.LayerName(s.Layer, head)
}

// sourcesOf returns nothing for an unknown encoding.
func (c *Collection) sourcesOf(layer string) []source {
	if id, _ := wire.ParseLayer(layer); id == 0 {
		return nil
	}
	var r sourceRecord
	value, ok := c.store.Xattr(c.pg, layer, SourcesXattr)
	if !ok || wire.Unmarshal(value, &r) != nil || r.Format != sourcesFormat {
		return nil
	}
	return r.Sources
}

// Sources lists the objects that may repair a layer, each once, with the pieces to ask for.
func (c *Collection) Sources(layer string) (wants []Want) {
	for _, s := range c.sourcesOf(layer) {
		name := s.nameBeside(layer)
		i := slices.IndexFunc(wants, func(w Want) bool { return w.Name == name })
		if i < 0 {
			i = len(wants)
			wants = append(wants, Want{Name: name})
		}
		p := &wants[i].Pieces
		p.Parts = lostdata.Ranges(p.Parts).Union(s.Pieces.Parts)
		p.Keys = append(p.Keys, s.Pieces.Keys...)
	}
	return wants
}

// common returns the parts that lie in both lists.
func common(a, b []wire.Extent) lostdata.Ranges {
	return lostdata.InAtLeast(2, lostdata.Ranges(nil).Union(a), lostdata.Ranges(nil).Union(b))
}

// damageIn returns the pieces that steps make unreadable.
func damageIn(steps []wire.ObjOp) (p wire.Pieces) {
	for i := range steps {
		switch m := &steps[i]; m.Kind {
		case wire.ObjDamage:
			p.Parts = append(p.Parts, wire.Extent{Off: m.Off, Len: m.Len})
		case wire.ObjOmapDamage:
			p.Keys = append(p.Keys, m.Keys...)
		}
	}
	return p
}

// sourcesFor returns the sources of pieces that are taken from an object: that object, and its own.
func (c *Collection) sourcesFor(from string, taken wire.Pieces) []source {
	taken.Parts = common(taken.Parts, c.store.Extents(c.pg, from)) // no replica has had the coded ones
	st, exists := c.Stat(from)
	if !exists || taken.None() {
		return nil
	}
	id, _ := wire.ParseLayer(from)
	sources := []source{{Layer: id, Pieces: taken, History: c.historyOf(from, st).encode()}}
	for _, s := range c.sourcesOf(from) {
		if s.Pieces = (wire.Pieces{Parts: common(s.Pieces.Parts, taken.Parts)}); !s.Pieces.None() {
			sources = append(sources, s)
		}
	}
	return sources
}

// NoteSources adds the record to those changes that copy unreadable pieces of an object into a layer.
// It returns those pieces.
func (c *Collection) NoteSources(from string, changes []layers.Change) Want {
	unread := Want{Name: from}
	planned := map[string][]source{}
	for i := range changes {
		x := &changes[i]
		if slices.ContainsFunc(x.Muts, func(m wire.ObjOp) bool { return m.Kind == wire.ObjRemove }) {
			planned[x.Name] = nil
		}
		taken := damageIn(x.Muts)
		if taken.None() {
			continue
		}
		added := c.rules.sourcesFor(c, from, taken)
		if len(added) == 0 {
			continue
		}
		unread.Pieces.Parts = append(unread.Pieces.Parts, added[0].Pieces.Parts...)
		unread.Pieces.Keys = append(unread.Pieces.Keys, added[0].Pieces.Keys...)
		if _, ok := planned[x.Name]; !ok {
			planned[x.Name] = c.sourcesOf(x.Name)
		}
		planned[x.Name] = append(planned[x.Name], added...)
		value, err := wire.Append(nil, &sourceRecord{Format: sourcesFormat, Sources: planned[x.Name]})
		must.NoErr(err, "encode the sources of %q", x.Name)
		x.Muts = append(x.Muts, wire.ObjOp{Kind: wire.ObjSetXattr, Key: SourcesXattr, Data: value, DataLen: uint32(len(value))})
	}
	return unread
}

// AddsSources reports whether NoteSources has added to a change.
func AddsSources(x layers.Change) bool {
	return slices.ContainsFunc(x.Muts, func(m wire.ObjOp) bool { return m.Kind == wire.ObjSetXattr && m.Key == SourcesXattr })
}

// FromSource turns pieces of a source into pieces of a layer, for Patch.
func (c *Collection) FromSource(layer string, other *wire.ObjCopy) *wire.ObjCopy {
	st, exists := c.Stat(layer)
	cp := &wire.ObjCopy{Name: layer, Absent: !exists, Version: st.Version, Size: st.Size}
	for _, s := range c.sourcesOf(layer) {
		if h := decodeHistory(s.History); len(h) > 0 && s.nameBeside(layer) == other.Name {
			p := c.rules.prove(h, historyOfCopy(other))
			c.addFromSource(cp, PiecesOf(other, s.Pieces), &p, s.Pieces.Parts)
		}
	}
	return cp
}

// addFromSource adds the proven pieces that the layer still cannot read. It may have freed the others.
func (c *Collection) addFromSource(cp, other *wire.ObjCopy, p *proof, taken lostdata.Ranges) {
	for off, data := range blocksOf(other) {
		b, proven := p.block(off, data)
		if proven && c.ReadAt(cp.Name, off, make([]byte, 1)) != nil {
			block := make([]byte, min(BlockBytes, cp.Size-off))
			copy(block[:taken.Within(off, uint64(len(block))).Bytes()], b) // the snapshot may end within it
			addData(cp, off, block)
		}
	}
	for _, kv := range other.Omap {
		if _, err := c.store.OmapGet(c.pg, cp.Name, []string{kv.Key}); err != nil && p.key(kv.Key) {
			cp.Omap = append(cp.Omap, wire.KV{Key: kv.Key, Val: layers.OldValue(kv.Val)})
		}
	}
}
