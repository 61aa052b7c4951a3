package layers

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// Preserve plans the steps muts on an object whose record is h. It returns the changes of layers that
// must come first (SN4), and the steps to apply to the head in place of muts. To muts, a removed head
// is absent.
func Preserve(s Store, name string, h Head, keep *wire.Keep, muts []wire.ObjOp) ([]Change, []wire.ObjOp, error) {
	size, _, exists := s.Stat(name)
	removes := muts[len(muts)-1].Kind == wire.ObjRemove
	replaces := slices.ContainsFunc(muts, func(m wire.ObjOp) bool { return m.Kind == wire.ObjRemove })
	adds := keep.Newest() > h.newest()
	withRecord := func(muts []wire.ObjOp) []wire.ObjOp { return append(slices.Clip(muts), h.store()) }
	switch {
	case adds && (len(h.Layers) >= maxLayers || len(keep.Roots) > wire.MaxKeepRoots):
		return nil, nil, fmt.Errorf("layers: %s has too many layers, or they have too many roots", name)
	case h.Removed && removes:
		return nil, nil, nil
	case h.Removed:
		changes, err := revive(s, name, &h, keep)
		return changes, withRecord(slices.Concat([]wire.ObjOp{{Kind: wire.ObjRemove}}, muts)), err
	case !exists || !adds && len(h.Layers) == 0:
		if h.Born = max(h.Born, keep.Newest()); h.Born != 0 && !removes && (adds || replaces) {
			muts = withRecord(muts)
		}
		return nil, muts, nil
	}

	var f *filler
	var err error
	if adds {
		h.Layers = append(slices.Clip(h.Layers), keep.ID)
		f = create(s, wire.LayerName(keep.ID, name), layer{Roots: keep.Roots, Size: size, Xattrs: OwnXattrs(s.Xattrs(name))})
	} else if f, err = open(s, wire.LayerName(h.newest(), name)); err != nil {
		return nil, nil, err
	}
	h.Removed = removes
	if removes {
		if keep != nil {
			f.inheritCharge(keep.Roots)
		}
		return f.finish(), withRecord(f.shrink(name)), nil
	}
	if adds && size == 0 {
		f.checkpoint(name, h.Layers[:len(h.Layers)-1])
	}
	for i := range muts {
		if err := f.save(name, &muts[i]); err != nil {
			return nil, nil, err
		}
	}
	if adds || replaces {
		muts = withRecord(muts)
	}
	return f.finish(), muts, nil
}

// revive frees a removed head for a new object.
func revive(s Store, name string, h *Head, keep *wire.Keep) ([]Change, error) {
	f, err := open(s, wire.LayerName(h.newest(), name))
	if err == nil {
		err = f.copyHead(name)
	}
	changes := f.finish()
	h.Removed = false
	if keep.Newest() > h.newest() {
		h.Layers = append(slices.Clip(h.Layers), keep.ID)
		gap := create(s, wire.LayerName(keep.ID, name), layer{Roots: keep.Roots, Absent: true, Whole: true})
		changes = append(changes, gap.finish()...)
	}
	return changes, err
}

// save takes what one step is about to overwrite in the head. The xattrs are in the record already.
func (f *filler) save(head string, m *wire.ObjOp) (err error) {
	switch m.Kind {
	case wire.ObjWrite:
		return f.copyBlocks(head, m.Off, m.Off+uint64(len(m.Data)))
	case wire.ObjZero:
		return f.copyBlocks(head, m.Off, m.Off+m.Len)
	case wire.ObjTruncate, wire.ObjWriteFull:
		return f.copyBlocks(head, m.Off, f.Size)
	case wire.ObjRemove, wire.ObjOmapClear:
		return f.copyHead(head)
	case wire.ObjOmapSet:
		for i := 0; i < len(m.Pairs) && err == nil; i++ {
			err = f.copyKey(head, m.Pairs[i].Key)
		}
	case wire.ObjOmapRemove:
		for i := 0; i < len(m.Keys) && err == nil; i++ {
			err = f.copyKey(head, m.Keys[i])
		}
	}
	return err
}
