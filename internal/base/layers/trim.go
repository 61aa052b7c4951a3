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
		return []Change{{name, []wire.ObjOp{h.store()}}, {source, remove}}, nil
	}
	if err := heir.inherit(source, &l); err != nil {
		return nil, err
	}
	var muts []wire.ObjOp
	if h.Removed && wasNewest {
		muts = heir.shrink(name)
	}
	return append(heir.finish(), Change{name, append(muts, h.store())}, Change{source, remove}), nil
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
