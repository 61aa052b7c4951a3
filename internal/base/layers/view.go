package layers

import (
	"bytes"
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// Linux error numbers.
const (
	errNotFound = 2
	errTooLarge = 7
	errInvalid  = 22
)

// answerBytes is about the most pairs in one result.
const answerBytes = 4 << 20

// View is an object as a snapshot has it.
type View struct {
	store   Store
	name    string
	head    Head
	id      wire.SnapID
	sources []source // in the order in which they are asked
}

type source struct {
	layer
	name string
}

// At returns the view of an object whose record is h, or nil if the snapshot does not have it.
func At(s Store, name string, h Head, id wire.SnapID) (*View, error) {
	size, _, exists := s.Stat(name)
	if !exists || id <= h.Born || h.Removed && h.Current(id) {
		return nil, nil
	}
	v := &View{store: s, name: name, head: h, id: id}
	for _, id := range h.between(id, math.MaxUint64) {
		at := wire.LayerName(id, name)
		l, err := layerOf(s, at)
		if err != nil || l.Absent && v.sources == nil {
			return nil, err
		}
		v.sources = append(v.sources, source{l, at})
		if l.Whole {
			return v, nil
		}
	}
	v.sources = append(v.sources, source{layer{Whole: true, Size: size, Xattrs: OwnXattrs(s.Xattrs(name))}, name})
	return v, nil
}

// Size is the object's.
func (v *View) Size() uint64 { return v.sources[0].Size }

// Allocated is the space that its data took.
func (v *View) Allocated() (n uint64) {
	for _, e := range v.extents(0, v.Size()) {
		n += (e.Len + blockBytes - 1) / blockBytes * blockBytes
	}
	return n
}

// pieces yields the ranges of [off, end) with the object that has each.
func (v *View) pieces(off, end uint64) iter.Seq2[string, wire.Extent] {
	sourceOf := func(at uint64) string {
		return v.sources[slices.IndexFunc(v.sources, func(s source) bool { return s.Whole || s.Blocks.has(at/blockBytes) })].name
	}
	return func(yield func(string, wire.Extent) bool) {
		for at := off; at < end; {
			from, name := at, sourceOf(at)
			for at < end && sourceOf(at) == name {
				at = min((at/blockBytes+1)*blockBytes, end)
			}
			if !yield(name, wire.Extent{Off: from, Len: at - from}) {
				return
			}
		}
	}
}

// Select puts a set of bytes together from those of the objects that have the view's data.
func (v *View) Select(of func(name string) []wire.Extent) lostdata.Ranges {
	var all []wire.Extent
	for name, e := range v.pieces(0, v.Size()) {
		for from, to := range stored(of(name), e.Off, e.Off+e.Len) {
			all = append(all, wire.Extent{Off: from, Len: to - from})
		}
	}
	return lostdata.Ranges(nil).Union(all)
}

// extents counts lost data as data, so that no program skips it as a hole.
func (v *View) extents(off, end uint64) []wire.Extent {
	return v.Select(func(name string) []wire.Extent {
		if lost := lostOf(v.store, name); len(lost) > 0 {
			return lost.Union(v.store.Extents(name))
		}
		return v.store.Extents(name)
	}).Within(off, end-off)
}

// revived reports whether some of the view's bytes are from an older copy of the PG.
func (v *View) revived() bool {
	for name := range v.pieces(0, v.Size()) {
		if _, marked := v.store.Xattr(name, lostdata.RevivedXattr); marked {
			return true
		}
	}
	return false
}

func (v *View) read(off, end uint64) ([]byte, error) {
	data := make([]byte, end-off)
	for name, e := range v.pieces(off, end) {
		if len(lostOf(v.store, name).Within(e.Off, e.Len)) > 0 {
			return nil, ErrLost
		}
		if err := v.store.Read(name, e.Off, data[e.Off-off:][:e.Len]); err != nil {
			return nil, err
		}
	}
	return data, nil
}

// omapGet returns about answerBytes of pairs. With more, it has not looked past the last one. No key may
// lie at or before after.
func (v *View) omapGet(keys []string, after string) (pairs []wire.KV, more bool, _ error) {
	holders, err := v.holdersOf(keys, after)
	if err != nil {
		return nil, false, err
	}
	size := 0
	for _, key := range keys {
		if size >= answerBytes {
			return pairs, true, nil
		}
		holder := cmp.Or(holders[key], v.sources[len(v.sources)-1].name)
		got, err := v.store.OmapGet(holder, []string{key})
		if err != nil {
			return nil, false, err
		} else if len(got) == 0 {
			continue
		}
		value, exists := got[0].Val, true
		if holder != v.name {
			value, exists = bytes.CutPrefix(value, []byte{1})
		}
		if exists {
			pairs, size = append(pairs, wire.KV{Key: key, Val: value}), size+len(value)
		}
	}
	return pairs, false, nil
}

// holdersOf returns for each key the first source that has it, or "" if that can only be the last. Most
// layers have few keys, so it lists those rather than ask each layer for each key.
func (v *View) holdersOf(keys []string, after string) (map[string]string, error) {
	holders := make(map[string]string, len(keys))
	for _, key := range keys {
		holders[key] = ""
	}
	open := len(holders)
	for i := 0; i < len(v.sources)-1 && open > 0; i++ {
		var found []wire.KV
		var err error
		name, more := v.sources[i].name, true
		if open > 1 {
			found, more, err = v.store.OmapRange(name, after, open)
		}
		if more || err != nil { // a key that cannot be read may be none of these
			lacking := slices.DeleteFunc(slices.Clone(keys), func(key string) bool { return holders[key] != "" })
			if found, err = v.store.OmapGet(name, lacking); err != nil {
				return nil, err
			}
		}
		for _, kv := range found {
			if holder, wanted := holders[kv.Key]; wanted && holder == "" {
				holders[kv.Key] = name
				open--
			}
		}
	}
	return holders, nil
}

// omapRange returns the first pairs after a key, of those keys that the given objects name.
func (v *View) omapRange(objects []string, after string, limit int) ([]wire.KV, bool, error) {
	for {
		var keys []string
		more, last := false, "" // the keys are complete up to last
		for _, name := range objects {
			page, further, err := v.store.OmapRange(name, after, limit)
			if err != nil {
				return nil, false, err
			}
			for _, kv := range page {
				keys = append(keys, kv.Key)
			}
			if further && len(page) > 0 && (!more || keys[len(keys)-1] < last) {
				more, last = true, keys[len(keys)-1]
			}
		}
		slices.Sort(keys)
		keys = slices.DeleteFunc(slices.Compact(keys), func(key string) bool { return more && key > last })
		if len(keys) > limit {
			keys, more = keys[:limit], true
		}
		if pairs, cut, err := v.omapGet(keys, after); len(pairs) > 0 || !more || err != nil {
			return pairs, more || cut, err
		}
		after = keys[len(keys)-1]
	}
}

// keyHolders lists the objects that name all keys, or at least those that differ in another snapshot.
func (v *View) keyHolders(other wire.SnapID) (names []string, _ error) {
	all := other <= v.head.Born || v.head.Removed && v.head.Current(other)
	for _, id := range v.head.between(v.id, other) {
		if all {
			break
		}
		name := wire.LayerName(id, v.name)
		l, err := layerOf(v.store, name)
		names, all = append(names, name), l.Whole
		if err != nil {
			return nil, err
		}
	}
	if all {
		names = nil
		for _, s := range v.sources {
			names = append(names, s.name)
		}
	}
	return names, nil
}

// Run executes reading steps. v may be nil. See wire.OSDOp for other.
func (v *View) Run(ops []wire.ObjOp, other wire.SnapID) (errno uint32, results []wire.ObjResult, err error) {
	if v == nil {
		return errNotFound, nil, nil
	}
	results = make([]wire.ObjResult, len(ops))
	for i, total := 0, uint64(0); i < len(ops) && err == nil; i++ {
		op, r := &ops[i], &results[i]
		off := min(op.Off, v.Size())
		end := off + min(op.Len, v.Size()-off)
		switch op.Kind {
		case wire.ObjRead:
			if total += end - off; total > wire.MaxOpData {
				return errTooLarge, nil, nil
			}
			r.Data, err = v.read(off, end)
		case wire.ObjStat:
			r.Size, r.Allocated = v.Size(), v.Allocated()
		case wire.ObjExtents:
			r.Size, r.Data = v.Size(), wire.PutExtents(v.extents(off, end))
			r.More = v.revived()
		case wire.ObjGetXattrs:
			r.Pairs = v.sources[0].Xattrs
		case wire.ObjOmapGet:
			r.Pairs, r.More, err = v.omapGet(op.Keys, "")
		case wire.ObjOmapRange:
			var objects []string
			if objects, err = v.keyHolders(other); err == nil {
				r.Pairs, r.More, err = v.omapRange(objects, op.From, int(min(max(op.Max, 1), wire.MaxSnapPage)))
			}
		default:
			return errInvalid, nil, nil
		}
		r.DataLen = uint32(len(r.Data))
	}
	return 0, results, err
}
