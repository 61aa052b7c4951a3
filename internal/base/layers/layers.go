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

	"github.com/capstan-fs/capstan/internal/base/lostdata"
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

// ErrGone is ErrLost for data that was on disks which are gone. Its copy is also marked as lost: no bad
// checksum shows before it is read.
var ErrGone = fmt.Errorf("%w with its disks", ErrLost)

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
	// maxLayers bounds a head's record, whatever a faulty client sends. Each layer has a row in the
	// table of snapshots, so no other write meets this limit.
	maxLayers = wire.MaxAllSnapshots
)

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

func layerOf(s Store, name string) (layer, error) {
	var l layer
	b, ok := s.Xattr(name, layerXattr)
	if !ok {
		return l, fmt.Errorf("layers: %s is missing", name)
	}
	err := wire.Unmarshal(b, &l)
	return l, err
}

func (l *layer) store() wire.ObjOp {
	b, err := wire.Append(nil, l)
	must.NoErr(err, "encode %s", layerXattr)
	return setXattr(layerXattr, b)
}

func setXattr(key string, value []byte) wire.ObjOp {
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: key, Data: value, DataLen: uint32(len(value))}
}

// lostOf returns the bytes of a head or layer that were lost with their PG.
func lostOf(s Store, name string) lostdata.Ranges {
	value, _ := s.Xattr(name, lostdata.Xattr)
	return lostdata.Decode(value)
}

// OwnXattrs returns those of a head without its records.
func OwnXattrs(all []wire.KV) []wire.KV {
	return slices.DeleteFunc(slices.Clone(all), func(kv wire.KV) bool {
		return kv.Key == HeadXattr || kv.Key == lostdata.Xattr || kv.Key == lostdata.RevivedXattr
	})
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
