// Package layers keeps the old states of objects for snapshots (docs/internals/snapshots.md).
//
// The live object is the head. Before one of its blocks or omap keys changes, the old value goes into
// the newest layer, unless that has it already. A read at a snapshot takes each value from the oldest
// layer at or after the snapshot that has it, or else from the head.
//
//	snapshots   3    5          9
//	            └─ layer 5 ─▶ layer 9 ─▶ head
//
// Layers are ordinary objects. The package only reads the store, and returns the changes to make. Any
// prefix of those leaves all reads right, so they need not be applied atomically.
package layers

import (
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/wire"
)

// Store is the objects of one PG.
type Store interface {
	Stat(name string) (size, allocated uint64, exists bool)
	Extents(name string) []wire.Extent
	Xattr(name, key string) ([]byte, bool)
	Xattrs(name string) []wire.KV
	List(after string, max int) []string

	// Only these methods may wait for a disk. Read leaves what lies past the object's end untouched.
	Read(name string, off uint64, dst []byte) error
	OmapGet(name string, keys []string) ([]wire.KV, error)
	OmapRange(name, after string, max int) (pairs []wire.KV, more bool, err error)
}

// ErrLost from a Store says that no replica can read the data. A copy then carries the damage along.
var ErrLost = errors.New("layers: the data is lost")

// Change is what one log entry does to one object.
type Change struct {
	Name string
	Muts []wire.ObjOp
}

// The xattrs that hold the records.
const (
	HeadXattr  = "snap.head"
	layerXattr = "snap.layer"
)

const (
	blockBytes = 4096
	pageKeys   = 256
	// maxLayers bounds a head's record, whatever a faulty client sends.
	maxLayers = 1 << 15
)

// Head is the record of a live object.
type Head struct {
	Born   wire.SnapID   // the object is absent from this snapshot and earlier ones
	Layers []wire.SnapID // ascending
	// Removed objects stay as long as they have layers, so that a removal copies nothing.
	Removed bool
}

// layer is the record of a layer. Its data lies at the same offsets as in the head. An omap value is
// 0 for a key that was absent, or else 1 and the old value.
type layer struct {
	Roots  []wire.Ino
	Absent bool
	Whole  bool // reads go no further
	Size   uint64
	Xattrs []wire.KV
	Blocks bitmap // that it has, holes included
}

// HeadOf returns the record of an object, which is zero if it has none.
func HeadOf(s Store, name string) (Head, error) {
	if b, ok := s.Xattr(name, HeadXattr); ok {
		return DecodeHead(b)
	}
	return Head{}, nil
}

// DecodeHead reads the value of HeadXattr.
func DecodeHead(b []byte) (Head, error) {
	var h Head
	err := wire.Unmarshal(b, &h)
	return h, err
}

// newest is the latest snapshot whose state of the object does not depend on a further layer.
func (h *Head) newest() wire.SnapID { return h.before(len(h.Layers)) }

// before is the snapshot after which the range of layer i begins.
func (h *Head) before(i int) wire.SnapID {
	if i == 0 {
		return h.Born
	}
	return h.Layers[i-1]
}

// Current reports whether the object has not changed since the snapshot.
func (h *Head) Current(id wire.SnapID) bool { return id > h.newest() }

// Differs reports whether the object has changed between two snapshots.
func (h *Head) Differs(a, b wire.SnapID) bool {
	return len(h.between(a, b)) > 0 || min(a, b) <= h.Born && h.Born < max(a, b)
}

func (h *Head) between(a, b wire.SnapID) []wire.SnapID {
	from, _ := slices.BinarySearch(h.Layers, min(a, b))
	to, _ := slices.BinarySearch(h.Layers, max(a, b))
	return h.Layers[from:to]
}

func layerOf(s Store, name string) (layer, error) {
	var l layer
	b, ok := s.Xattr(name, layerXattr)
	if !ok {
		return l, fmt.Errorf("layers: %s is missing", name)
	}
	err := wire.Unmarshal(b, &l)
	return l, err
}

func setRecord[T Head | layer](key string, record *T) wire.ObjOp {
	b, err := wire.Append(nil, record)
	must.NoErr(err, "encode %s", key)
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: key, Data: b, DataLen: uint32(len(b))}
}

// OwnXattrs returns those of a head without its record.
func OwnXattrs(all []wire.KV) []wire.KV {
	return slices.DeleteFunc(slices.Clone(all), func(kv wire.KV) bool { return kv.Key == HeadXattr })
}

// bitmap is a set of block numbers.
type bitmap []byte

func (m bitmap) has(block uint64) bool {
	return block/8 < uint64(len(m)) && m[block/8]>>(block%8)&1 != 0
}

func (m bitmap) with(block uint64) bitmap {
	for uint64(len(m)) <= block/8 {
		m = append(m, 0)
	}
	m[block/8] |= 1 << (block % 8)
	return m
}

// runs yields the byte ranges within [off, end) whose blocks match.
func runs(off, end uint64, match func(block uint64) bool) iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		for at := off; at < end; at = (at/blockBytes + 1) * blockBytes {
			from := at
			for at < end && match(at/blockBytes) {
				at = (at/blockBytes + 1) * blockBytes
			}
			if at > from && !yield(from, min(at, end)) {
				return
			}
		}
	}
}

// stored yields the parts of [off, end) that lie in sorted extents.
func stored(extents []wire.Extent, off, end uint64) iter.Seq2[uint64, uint64] {
	return func(yield func(uint64, uint64) bool) {
		first := sort.Search(len(extents), func(i int) bool { return extents[i].Off+extents[i].Len > off })
		for _, e := range extents[first:] {
			if e.Off >= end || !yield(max(e.Off, off), min(e.Off+e.Len, end)) {
				return
			}
		}
	}
}
