package layers

import (
	"errors"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// ErrNoRoom says that a layer stays for now, because its data would have to be copied.
var ErrNoRoom = errors.New("layers: there is no room to merge the layer")

// Trim plans the removal of an object's layer id. older is the newest snapshot before id that may
// contain the object, or 0. What earlier snapshots still need moves to their layer. If that takes a
// copy and mayCopy is false, Trim returns ErrNoRoom with the changes that free all other blocks.
func Trim(s Store, name string, h Head, id, older wire.SnapID, mayCopy bool) ([]Change, error) {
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
	h.Layers = slices.Delete(slices.Clone(h.Layers), i, i+1)
	switch {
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
	if !mayCopy {
		if needed, needless := heir.sortBlocks(source); needed {
			return needless, ErrNoRoom
		}
	}
	if err := heir.inherit(source, &l); err != nil {
		return nil, err
	}
	heir.inheritCharge(l.Roots)
	var muts []wire.ObjOp
	if h.Removed && wasNewest {
		muts = heir.shrink(name)
	}
	return append(heir.finish(), Change{name, append(muts, h.store())}, Change{source, remove}), nil
}

// sortBlocks reports whether it lacks stored blocks of the next newer layer, and returns the change
// that frees the others there.
func (f *filler) sortBlocks(source string) (needed bool, needless []Change) {
	lacks := func(block uint64) bool { return !f.Whole && block*blockBytes < f.Size && !f.Blocks.has(block) }
	var muts []wire.ObjOp
	for _, e := range f.store.Extents(source) {
		for range runs(e.Off, e.Off+e.Len, lacks) {
			needed = true
		}
		for from, to := range runs(e.Off, e.Off+e.Len, func(block uint64) bool { return !lacks(block) }) {
			muts = append(muts, wire.ObjOp{Kind: wire.ObjZero, Off: from, Len: to - from})
		}
	}
	if len(muts) == 0 {
		return needed, nil
	}
	return needed, []Change{{source, muts}}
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
