// Package objects is an object store in memory for simulations: it does what a vector of operations says,
// and loses nothing. It knows the operations that metadata ranks and clients ask for, and serves
// their tests too.
package objects

import (
	"fmt"
	"hash/crc32"
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/wire"
)

// Store is all objects by name.
type Store map[wire.ObjectID]*Object

// Object is one of them. Keys are in their order.
type Object struct {
	Data  []byte
	xattr []wire.KV
	omap  []wire.KV
	holes holes
	// keysSet is a hash of all keys that were set, and stands in for the version. An object that is made
	// anew must not repeat the versions of its predecessor, unless it has the same keys.
	keysSet uint64
}

const (
	eNOENT = 2
	eEXIST = 17
	eRANGE = 34
)

// Apply does what a vector of operations says. Err: it has one that is not known here.
func (s Store) Apply(id wire.ObjectID, ops []wire.ObjOp) (errno uint32, res []wire.ObjResult, err error) {
	if len(ops) == 1 && ops[0].Kind == wire.ObjList {
		return 0, s.listFile(id, &ops[0]), nil
	}
	res = make([]wire.ObjResult, len(ops))
	o := s[id]
	for i := range ops {
		op := &ops[i]
		if o != nil && op.Kind == wire.ObjCreate && op.Excl {
			res[i].Errno = eEXIST
			return eEXIST, res, nil
		}
		if o == nil {
			if !makes(op.Kind) {
				res[i].Errno = eNOENT
				return eNOENT, res, nil
			}
			o = &Object{}
			s[id] = o
		}
		if op.Kind == wire.ObjAssertVersion && op.AssertN != o.version() {
			res[i].Errno = eRANGE
			return eRANGE, res, nil
		}
		if op.Kind == wire.ObjRemove {
			delete(s, id)
			o = nil
		} else if !o.apply(op, &res[i]) {
			return 0, nil, fmt.Errorf("objects: %v of %v: not known here", op.Kind, id)
		}
	}
	return 0, res, nil
}

// listFile answers ObjList in one page.
func (s Store) listFile(first wire.ObjectID, op *wire.ObjOp) []wire.ObjResult {
	file, _, _ := wire.ParseDataObject(first.Name)
	l := wire.ObjListing{Next: op.Off + op.Len}
	for _, o := range s.List(first.Pool) {
		if ino, i, ok := wire.ParseDataObject(o.Name); ok && ino == file && i >= op.Off && i < l.Next {
			l.Objects = append(l.Objects, wire.ListedObject{Index: i, Size: o.Size, Allocated: o.Size})
		}
	}
	return l.Results()
}

func makes(k wire.ObjOpKind) bool {
	switch k {
	case wire.ObjCreate, wire.ObjSetXattr, wire.ObjOmapSet, wire.ObjWriteFull, wire.ObjWrite, wire.ObjTruncate:
		return true
	}
	return false
}

func (o *Object) apply(op *wire.ObjOp, r *wire.ObjResult) bool {
	switch op.Kind {
	case wire.ObjCreate, wire.ObjAssertVersion:
	case wire.ObjRead:
		if n := uint64(len(o.Data)); op.Off < n {
			r.Data = slices.Clone(o.Data[op.Off:min(op.Off+op.Len, n)])
		}
	case wire.ObjStat:
		r.Size, r.Allocated = uint64(len(o.Data)), o.allocatedBytes()
		r.Version = o.version()
	case wire.ObjExtents:
		r.Size, r.Data = uint64(len(o.Data)), wire.PutExtents(o.extents(op.Off, op.Off+op.Len))
	case wire.ObjWriteFull:
		o.Data, o.holes = slices.Clone(op.Data), nil
	case wire.ObjWrite:
		o.write(int(op.Off), op.Data)
	case wire.ObjTruncate:
		o.Data = o.Data[:min(op.Off, uint64(len(o.Data)))]
		o.holes.truncate(blocksIn(uint64(len(o.Data))))
	case wire.ObjZero:
		n := uint64(len(o.Data))
		clear(o.Data[min(op.Off, n):min(op.Off+op.Len, n)])
		o.holes.punch(blocksIn(op.Off), min((op.Off+op.Len)/blockBytes, blocksIn(n)))
	case wire.ObjSetXattr:
		o.xattr = set(o.xattr, op.Key, op.Data)
	case wire.ObjRmXattr:
		o.xattr = slices.DeleteFunc(o.xattr, func(kv wire.KV) bool { return kv.Key == op.Key })
	case wire.ObjGetXattrs:
		r.Pairs = slices.Clone(o.xattr)
	case wire.ObjOmapSet:
		for i := range op.Pairs {
			o.omap = set(o.omap, op.Pairs[i].Key, op.Pairs[i].Val)
			o.keysSet = o.keysSet*1000003 + 1 + uint64(crc32.ChecksumIEEE([]byte(op.Pairs[i].Key)))
		}
	case wire.ObjOmapRemove:
		for _, k := range op.Keys {
			if i, there := find(o.omap, k); there {
				o.omap = slices.Delete(o.omap, i, i+1)
			}
		}
	case wire.ObjOmapGet:
		for _, k := range op.Keys {
			if i, there := find(o.omap, k); there {
				r.Pairs = append(r.Pairs, o.omap[i])
			}
		}
	case wire.ObjOmapRange:
		from, there := find(o.omap, op.From)
		if there && op.From != "" {
			from++
		}
		end := min(from+int(op.Max), len(o.omap))
		r.Pairs, r.More = slices.Clone(o.omap[from:end]), end < len(o.omap)
	default:
		return false
	}
	return true
}

func (o *Object) version() wire.Version { return wire.Version{N: o.keysSet} }

func (o *Object) write(off int, b []byte) {
	first := uint64(off) / blockBytes
	o.holes.punch(blocksIn(uint64(len(o.Data))), first)
	o.holes.fill(first, blocksIn(uint64(off+len(b))))
	if n := off + len(b); n > len(o.Data) {
		o.Data = append(o.Data, make([]byte, n-len(o.Data))...)
	}
	copy(o.Data[off:], b)
}

func find(kvs []wire.KV, key string) (int, bool) {
	i := sort.Search(len(kvs), func(i int) bool { return kvs[i].Key >= key })
	return i, i < len(kvs) && kvs[i].Key == key
}

func set(kvs []wire.KV, key string, val []byte) []wire.KV {
	kv := wire.KV{Key: key, Val: slices.Clone(val)}
	i, there := find(kvs, key)
	if there {
		kvs[i] = kv
		return kvs
	}
	return slices.Insert(kvs, i, kv)
}

// List is the objects of a pool by name.
func (s Store) List(pool uint32) (out []wire.PGObject) {
	for id, o := range s {
		if id.Pool == pool {
			out = append(out, wire.PGObject{Name: id.Name, Size: uint64(len(o.Data)), Layers: o.layerRecord()})
		}
	}
	slices.SortFunc(out, func(a, b wire.PGObject) int {
		if a.Name < b.Name {
			return -1
		}
		return 1
	})
	return out
}
