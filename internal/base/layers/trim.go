package layers

import (
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Trim plans the removal of an object's layer id. older is the newest snapshot before id that may
// contain the object, or 0. What earlier snapshots still need moves to their layer.
func Trim(s Store, name string, h Head, id, older wire.SnapID) ([]Change, error) {
	source, remove := wire.LayerName(id, name), []wire.ObjOp{{Kind: wire.ObjRemove}}
	i, linked := slices.BinarySearch(h.Layers, id)
	if _, _, exists := s.Stat(source); !exists {
		return nil, nil
	} else if !linked { // an interrupted plan has left it
		return []Change{{source, remove}}, nil
	}
	l, err := layerOf(s, source)
	if err != nil {
		return nil, err
	}
	var heir *filler
	wasNewest := id == h.newest()
	switch h.Layers = slices.Delete(slices.Clone(h.Layers), i, i+1); {
	case older > h.before(i) && older < id:
		h.Layers = slices.Insert(h.Layers, i, older)
		heir = create(s, wire.LayerName(older, name), layer{Roots: l.Roots, Absent: l.Absent, Size: l.Size, Xattrs: l.Xattrs})
	case i > 0:
		if heir, err = open(s, wire.LayerName(h.before(i), name)); err != nil {
			return nil, err
		}
	case h.Removed && wasNewest:
		return []Change{{name, remove}, {source, remove}}, nil
	default:
		h.Born = id
		return []Change{{name, []wire.ObjOp{setRecord(HeadXattr, &h)}}, {source, remove}}, nil
	}
	if err := heir.inherit(source, &l); err != nil {
		return nil, err
	}
	var muts []wire.ObjOp
	if h.Removed && wasNewest {
		muts = heir.shrink(name)
	}
	return append(heir.finish(), Change{name, append(muts, setRecord(HeadXattr, &h))}, Change{source, remove}), nil
}

// inherit takes what it lacks from the next newer layer.
func (f *filler) inherit(source string, l *layer) error {
	for from, to := range runs(0, f.Size, l.Blocks.has) {
		if err := f.copyBlocks(source, from, to); err != nil {
			return err
		}
	}
	err := f.copyOmap(source, func(value []byte) []byte { return value })
	if l.Whole && !f.Whole {
		f.Whole, f.edited = true, true
	}
	return err
}

// List answers ObjLayers.
func List(s Store, op *wire.ObjOp, pgNum uint32) ([]wire.ObjResult, error) {
	listing, limit := wire.LayerListing{PGNum: pgNum}, int(min(max(op.Max, 1), wire.MaxListed))
	for _, name := range s.List(wire.LayerName(wire.SnapID(op.Off), op.From), limit) {
		id, object := wire.ParseLayer(name)
		if id != wire.SnapID(op.Off) {
			break
		}
		h, err := HeadOf(s, object)
		var l layer
		if slices.Contains(h.Layers, id) { // otherwise it may lack its record
			l, err = layerOf(s, name)
		}
		if err != nil {
			return nil, err
		}
		_, bytes, _ := s.Stat(name)
		if h.Removed && h.newest() == id {
			_, inHead, _ := s.Stat(object)
			bytes += inHead
		}
		listing.Layers = append(listing.Layers, wire.ListedLayer{Object: object, Roots: l.Roots, Bytes: bytes})
	}
	listing.More = len(listing.Layers) == limit
	data, err := wire.Append(nil, &listing)
	return []wire.ObjResult{{Data: data, DataLen: uint32(len(data))}}, err
}
