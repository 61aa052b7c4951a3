package author

import (
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
)

// Beyond these limits, a file forgets the older half of its overwrites.
const (
	maxOverwrites       = 1024
	maxOverwrittenBytes = 4 << 20
)

// An overwrite is a write within the span of an earlier run. If a reclaim loses a change between the two,
// it needs the file as it was before.
type overwrite struct {
	at    Order
	place extent.Range
	old   extent.List // what was buffered there; later extents are newer
}

// Overwrites can take the overwrites of one file back.
type Overwrites struct {
	list      []overwrite // oldest first
	bytes     int
	forgotten Order // the latest that has left the list
}

// Add records that a write replaces old, whose offsets are relative to the write. It copies the data.
func (v *Overwrites) Add(at Order, place extent.Range, old extent.List) {
	kept := make(extent.List, len(old))
	for i, e := range old {
		kept[i] = extent.Extent{Off: place.Off + e.Off, Data: slices.Clone(e.Data)}
	}
	v.list = append(v.list, overwrite{at: at, place: place, old: kept})
	v.bytes += kept.Bytes()
	for len(v.list) > maxOverwrites || v.bytes > maxOverwrittenBytes {
		half := (len(v.list) + 1) / 2
		for _, forgotten := range v.list[:half] {
			v.bytes -= forgotten.old.Bytes()
		}
		v.forgotten = v.list[half-1].at
		v.list = slices.Clone(v.list[half:]) // a copy of v may have the list
	}
}

// Complete reports whether Before knows all overwrites from a point on.
func (v *Overwrites) Complete(from Order) bool { return v.forgotten < from }

// Before returns unstored data without the overwrites from a point on. It adds no byte that data lacks:
// the OSDs have a newer one there, which may be synced.
func (v *Overwrites) Before(at Order, data extent.List) extent.List {
	for _, w := range slices.Backward(v.list) {
		if w.at < at {
			break
		}
		var unstored []extent.Range
		for _, e := range data.Within([]extent.Range{w.place}) {
			unstored = append(unstored, extent.At(e.Off, len(e.Data)))
		}
		if len(unstored) > 0 {
			data = append(data.Outside([]extent.Range{w.place}), w.old.Within(unstored)...)
		}
	}
	return data
}
