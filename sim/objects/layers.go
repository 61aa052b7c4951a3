package objects

import (
	"cmp"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/wire"
)

// pool is one pool of a Store as a layers.Store.
type pool struct {
	Store
	id uint32
}

func (p pool) object(name string) *Object {
	return cmp.Or(p.Store[wire.ObjectID{Pool: p.id, Name: name}], &Object{})
}

func (p pool) Stat(name string) (size, allocated uint64, exists bool) {
	size = uint64(len(p.object(name).Data))
	return size, size, p.Store[wire.ObjectID{Pool: p.id, Name: name}] != nil
}

func (p pool) Extents(name string) []wire.Extent {
	return []wire.Extent{{Len: uint64(len(p.object(name).Data))}}
}
func (p pool) Xattrs(name string) []wire.KV { return p.object(name).xattr }

func (p pool) Xattr(name, key string) ([]byte, bool) {
	if i, there := find(p.Xattrs(name), key); there {
		return p.Xattrs(name)[i].Val, true
	}
	return nil, false
}

func (p pool) List(after string, limit int) (names []string) {
	for _, o := range p.Store.List(p.id) {
		if o.Name > after && len(names) < limit {
			names = append(names, o.Name)
		}
	}
	return names
}

func (p pool) read(name string, op wire.ObjOp) (r wire.ObjResult) {
	p.object(name).apply(&op, &r)
	return r
}

func (p pool) Read(name string, off uint64, dst []byte) error {
	copy(dst, p.read(name, wire.ObjOp{Kind: wire.ObjRead, Off: off, Len: uint64(len(dst))}).Data)
	return nil
}

func (p pool) OmapGet(name string, keys []string) ([]wire.KV, error) {
	return p.read(name, wire.ObjOp{Kind: wire.ObjOmapGet, Keys: keys}).Pairs, nil
}

func (p pool) OmapRange(name, after string, limit int) ([]wire.KV, bool, error) {
	r := p.read(name, wire.ObjOp{Kind: wire.ObjOmapRange, From: after, Max: uint32(limit)})
	return r.Pairs, r.More, nil
}

// ApplyAt is Apply with snapshots, as an OSD keeps them. See wire.OSDOp for the arguments.
func (s Store) ApplyAt(id wire.ObjectID, ops []wire.ObjOp, keep *wire.Keep, snap, other wire.SnapID) (uint32, []wire.ObjResult, error) {
	p := pool{s, id.Pool}
	muts := slices.DeleteFunc(slices.Clone(ops), func(op wire.ObjOp) bool { return !op.Kind.Mutates() })
	var changes []layers.Change
	h, err := layers.HeadOf(p, id.Name)
	switch first := &ops[0]; {
	case err != nil:
	case first.Kind == wire.ObjLayers:
		res, err := layers.List(p, first, 1)
		return 0, res, err
	case first.Kind == wire.ObjTrim:
		changes, err = layers.Trim(p, id.Name, h, wire.SnapID(first.Off), wire.SnapID(first.Len), true)
	case snap != 0:
		var v *layers.View
		if v, err = layers.At(p, id.Name, h, snap); err == nil {
			return v.Run(ops, other)
		}
	case first.Kind != wire.ObjList && !makes(first.Kind) && (h.Removed || s[id] == nil && keep != nil):
		return eNOENT, nil, nil
	case len(muts) == 0 || keep == nil && len(h.Layers) == 0:
		return s.Apply(id, ops)
	default:
		changes, muts, err = layers.Preserve(p, id.Name, h, keep, muts)
		changes = append(changes, layers.Change{Name: id.Name, Muts: muts})
	}
	for i := 0; i < len(changes) && err == nil; i++ {
		_, _, err = s.Apply(wire.ObjectID{Pool: id.Pool, Name: changes[i].Name}, changes[i].Muts)
	}
	return 0, make([]wire.ObjResult, len(ops)), err
}

func (o *Object) layerRecord() string {
	if i, there := find(o.xattr, layers.HeadXattr); there {
		return string(o.xattr[i].Val)
	}
	return ""
}
