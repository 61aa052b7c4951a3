// Package extent has byte ranges, and lists of data at offsets.
package extent

import (
	"cmp"
	"slices"
)

const (
	// EndOfFile lies behind every byte of a file.
	EndOfFile = 1<<63 - 1
	// BlockBytes is the unit in which OSDs allocate.
	BlockBytes = 4096
)

// Range is the bytes [Off, End).
type Range struct{ Off, End uint64 }

// Whole is all of a file.
var Whole = Range{0, EndOfFile}

// Between returns [off, end).
func Between(off, end uint64) Range { return Range{off, end} }

// At returns n bytes from off.
func At(off uint64, n int) Range { return Range{off, off + uint64(n)} }

// Len is the number of bytes.
func (r Range) Len() uint64 { return r.End - r.Off }

// Overlaps reports whether a byte lies in both.
func (r Range) Overlaps(o Range) bool { return r.Off < o.End && o.Off < r.End }

// Space is the size of the blocks that r touches.
func (r Range) Space() uint64 {
	return ((r.End+BlockBytes-1)/BlockBytes - r.Off/BlockBytes) * BlockBytes
}

// Without returns the parts of r that lie in none of the holes, in order.
func (r Range) Without(holes []Range) (parts []Range) {
	byStart := func(a, b Range) int { return cmp.Compare(a.Off, b.Off) }
	for _, hole := range slices.SortedFunc(slices.Values(holes), byStart) {
		if end := min(hole.Off, r.End); r.Off < end {
			parts = append(parts, Range{r.Off, end})
		}
		r.Off = max(r.Off, hole.End)
	}
	if r.Off < r.End {
		parts = append(parts, r)
	}
	return parts
}
