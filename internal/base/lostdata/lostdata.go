// Package lostdata is the record that says which bytes of an object were lost with their PG
// (docs/internals/damage.md). Those bytes are holes in the store, so the record is all that keeps
// them from reading as zeros. It is an xattr, which replication, recovery and scrubs carry along.
package lostdata

import (
	"cmp"
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/wire"
)

// Xattr holds the record.
const Xattr = "lost"

// RevivedXattr marks an object or layer with data from an older copy of its PG. Reads of it succeed.
const RevivedXattr = "revived"

// RevivedStep returns the step that sets RevivedXattr.
func RevivedStep() wire.ObjOp {
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: RevivedXattr, Data: []byte{1}, DataLen: 1}
}

// MaxRanges limits a record. It is the number of blocks of the largest object.
const MaxRanges = wire.MaxObjectBytes / blockBytes

const blockBytes = 4096

// Ranges is a set of bytes of one object, in ascending order. No two ranges touch. Its methods
// return new sets.
type Ranges []wire.Extent

// Between returns the bytes [off, end).
func Between(off, end uint64) Ranges {
	end = min(end, wire.MaxObjectBytes)
	if off >= end {
		return nil
	}
	return Ranges{{Off: off, Len: end - off}}
}

// Decode reads the value of Xattr. If that makes no sense, any byte may be lost.
func Decode(value []byte) Ranges {
	extents, err := wire.Extents(value)
	if err != nil {
		return Between(0, wire.MaxObjectBytes)
	}
	return Ranges(nil).Union(extents)
}

// Step returns the step that stores the record, or removes it if r is empty.
func (r Ranges) Step() wire.ObjOp {
	if len(r) == 0 {
		return wire.ObjOp{Kind: wire.ObjRmXattr, Key: Xattr}
	}
	value := wire.PutExtents(r)
	return wire.ObjOp{Kind: wire.ObjSetXattr, Key: Xattr, Data: value, DataLen: uint32(len(value))}
}

// Union adds extents, which may overlap and be in any order.
func (r Ranges) Union(extents []wire.Extent) (union Ranges) {
	all := slices.Concat(r, extents)
	slices.SortFunc(all, func(a, b wire.Extent) int { return cmp.Compare(a.Off, b.Off) })
	for _, e := range all {
		last := len(union) - 1
		switch {
		case e.Len == 0:
		case last >= 0 && end(union[last]) >= e.Off:
			union[last].Len = max(end(union[last]), end(e)) - union[last].Off
		default:
			union = append(union, wire.Extent{Off: e.Off, Len: e.Len})
		}
	}
	return union
}

func end(e wire.Extent) uint64 { return e.Off + e.Len }

// Within keeps the n bytes from off on.
func (r Ranges) Within(off, n uint64) (part Ranges) {
	stop := off + min(n, wire.MaxObjectBytes)
	for _, e := range r {
		part = append(part, Between(max(e.Off, off), min(end(e), stop))...)
	}
	return part
}

// Without drops the n bytes from off on.
func (r Ranges) Without(off, n uint64) Ranges {
	if n == 0 || off >= wire.MaxObjectBytes {
		return r
	}
	return append(r.Within(0, off), r.Within(off+min(n, wire.MaxObjectBytes), wire.MaxObjectBytes)...)
}

// Holes returns the bytes below size that are in none of the sorted extents.
func Holes(extents []wire.Extent, size uint64) (holes Ranges) {
	at := uint64(0)
	for _, e := range extents {
		holes = append(holes, Between(at, min(e.Off, size))...)
		at = end(e)
	}
	return append(holes, Between(at, size)...)
}

// After returns what is still lost once a step has been applied to the object.
func (r Ranges) After(step *wire.ObjOp) Ranges {
	switch step.Kind {
	case wire.ObjWrite:
		return r.Without(step.Off, uint64(len(step.Data)))
	case wire.ObjZero:
		return r.Without(step.Off, step.Len)
	case wire.ObjTruncate:
		return r.Within(0, step.Off)
	case wire.ObjWriteFull, wire.ObjRemove:
		return nil
	default:
		return r
	}
}

// Blocks widens the ranges to whole blocks. The result always fits a record.
func (r Ranges) Blocks() Ranges {
	var wide []wire.Extent
	for _, e := range r {
		wide = append(wide, Between(e.Off/blockBytes*blockBytes, (end(e)+blockBytes-1)/blockBytes*blockBytes)...)
	}
	return Ranges(nil).Union(wide)
}

// Bytes counts them.
func (r Ranges) Bytes() (n uint64) {
	for _, e := range r {
		n += e.Len
	}
	return n
}

// Touches reports whether r has any of the n bytes from off on.
func (r Ranges) Touches(off, n uint64) bool {
	i := sort.Search(len(r), func(i int) bool { return end(r[i]) > off })
	return n > 0 && i < len(r) && r[i].Off < off+n
}

// InAtLeast returns the bytes that n or more of the sets have. n must be positive.
func InAtLeast(n int, sets ...Ranges) (common Ranges) {
	var bounds []uint64
	for _, e := range slices.Concat(sets...) {
		bounds = append(bounds, e.Off, end(e))
	}
	slices.Sort(bounds)
	bounds = slices.Compact(bounds)
	for i := 1; i < len(bounds); i++ {
		count := 0
		for _, r := range sets {
			if r.Touches(bounds[i-1], 1) {
				count++
			}
		}
		if count >= n {
			common = append(common, Between(bounds[i-1], bounds[i])...)
		}
	}
	return common.Union(nil)
}
