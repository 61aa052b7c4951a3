package object

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// A write may move the last good copy of a piece from the head into a layer, and then be cut. The other
// replicas still need that piece, in the head or in a layer of their own. So a layer records its origin:
// the head's history when the layer was made. Its pieces then count as pieces of that version (R11).

const (
	// OriginXattr holds the origin, in the encoding of a history.
	OriginXattr = "osd.origin"

	// The entries that can be cut are recent, so an answer has only the newest layers.
	maxEarlierLayers = 4
	maxEarlierBytes  = wire.MaxOpData
)

// NoteOrigin adds the origin to the changes that give an object, whose record is h, a layer for keep.
func (c *Collection) NoteOrigin(name string, h layers.Head, keep *wire.Keep, changes []layers.Change) {
	st, exists := c.Stat(name)
	if !exists || h.Removed || len(changes) == 0 || !h.Current(keep.Newest()) {
		return
	}
	value := c.historyOf(name, st).encode()
	last := &changes[len(changes)-1]
	last.Muts = append(last.Muts, wire.ObjOp{Kind: wire.ObjSetXattr, Key: OriginXattr, Data: value, DataLen: uint32(len(value))})
}

// ForgetOrigin returns the steps that must accompany a change of pieces that a layer has taken.
func (c *Collection) ForgetOrigin(layer string) []wire.ObjOp {
	if _, ok := c.store.Xattr(c.pg, layer, OriginXattr); !ok {
		return nil
	}
	return []wire.ObjOp{{Kind: wire.ObjRmXattr, Key: OriginXattr}}
}

// earlier reads the wanted pieces of an object from its newest layers.
func (c *Collection) earlier(name string, want wire.Pieces) (found []wire.EarlierPieces) {
	h, err := c.Head(name)
	if err != nil { // the record is damaged, which fsck reports; the head's own pieces are still sent
		return nil
	}
	size := uint64(0)
	for _, id := range slices.Backward(h.Layers[max(len(h.Layers)-maxEarlierLayers, 0):]) {
		cp := c.rules.asOrigin(c, wire.LayerName(id, name), want)
		size += cp.DataLen() + OmapBytes(cp.Omap)
		if HasPieces(&cp) && size <= maxEarlierBytes {
			cp.Name = name
			found = append(found, wire.EarlierPieces{Object: cp, Data: cp.Data})
		}
	}
	return found
}

// asOrigin reads the wanted pieces that a layer has taken, as a copy of the head at its origin.
func (c *Collection) asOrigin(layer string, want wire.Pieces) wire.ObjCopy {
	value, _ := c.store.Xattr(c.pg, layer, OriginXattr)
	origin := decodeHistory(value)
	if len(origin) == 0 || c.Coded(layer) || c.Revived(layer) {
		return wire.ObjCopy{}
	}
	want.Parts = common(lostdata.Ranges(nil).Union(want.Parts).Blocks(), c.store.Extents(c.pg, layer))
	cp := c.pieces(layer, want)
	cp.Version = origin.last().version
	cp.Size = origin.last().size
	cp.Xattrs = []wire.KV{{Key: HistoryXattr, Val: value}}
	taken := cp.Omap
	cp.Omap = nil
	for _, kv := range taken {
		if old, present := layers.ParseOldValue(kv.Val); present {
			cp.Omap = append(cp.Omap, wire.KV{Key: kv.Key, Val: old})
		}
	}
	return cp
}

// Proven returns those pieces of another version that the local object should have too, for Patch.
func (c *Collection) Proven(other *wire.ObjCopy) *wire.ObjCopy {
	st, exists := c.Stat(other.Name)
	if !exists {
		return &wire.ObjCopy{Name: other.Name, Absent: true}
	}
	return c.provenPieces(st, other)
}
