package issuer

import (
	"math"
	"slices"

	"github.com/google/btree"

	"github.com/capstan-fs/capstan/caps"
)

// A regionIndex has a region for each of many clients, and finds a range's neighbours by offset.
type regionIndex struct {
	regions  map[uint64]*caps.Region // by client
	ranges   *btree.BTreeG[ownedRange]
	overlaps int // of ranges that follow each other; 0 only if all ranges are disjoint
}

// An ownedRange is a range of a client. The zero value stands for no range.
type ownedRange struct{ off, end, client uint64 }

func newRegionIndex() regionIndex {
	const degree = 8
	less := func(a, b ownedRange) bool { return a.off < b.off || a.off == b.off && a.client < b.client }
	return regionIndex{regions: map[uint64]*caps.Region{}, ranges: btree.NewG(degree, less)}
}

func overlap(first, second ownedRange) int {
	if second.end != 0 && first.end > second.off {
		return 1
	}
	return 0
}

// overlapsOf returns by how much r, which is not in the index, would raise the count of overlaps.
func (x *regionIndex) overlapsOf(r ownedRange) int {
	before, after := x.before(r), x.nextOfAnother(r, 0)
	return overlap(before, r) + overlap(r, after) - overlap(before, after)
}

// before returns the range that precedes r.
func (x *regionIndex) before(r ownedRange) (found ownedRange) {
	x.ranges.DescendLessOrEqual(r, func(other ownedRange) bool {
		if other != r {
			found = other
		}
		return other == r
	})
	return found
}

// nextOfAnother returns the first range from r on that does not belong to client.
func (x *regionIndex) nextOfAnother(r ownedRange, client uint64) (found ownedRange) {
	x.ranges.AscendGreaterOrEqual(r, func(other ownedRange) bool {
		if other.client != client {
			found = other
		}
		return other.client == client
	})
	return found
}

// set replaces the region of a client, and reports whether that was a change. nil removes the region.
func (x *regionIndex) set(client uint64, region *caps.Region) (changed bool) {
	old := x.regions[client]
	if old == region || old != nil && region != nil && slices.Equal(old.Ranges, region.Ranges) {
		return false
	}
	for _, r := range x.of(client) {
		x.ranges.Delete(r)
		x.overlaps -= x.overlapsOf(r)
	}
	delete(x.regions, client)
	if region != nil {
		x.regions[client] = region
	}
	for _, r := range x.of(client) {
		x.overlaps += x.overlapsOf(r)
		x.ranges.ReplaceOrInsert(r)
	}
	return true
}

func (x *regionIndex) of(client uint64) (list []ownedRange) {
	if region := x.regions[client]; region != nil {
		for _, r := range region.Ranges {
			list = append(list, ownedRange{off: r.Off, end: r.End, client: client})
		}
	}
	return list
}

// extended returns what caps.Divide would give a client: its ranges, each extended up to the next range
// of another client. It returns nil if any two ranges overlap.
func (x *regionIndex) extended(client uint64) *caps.Region {
	if x.overlaps > 0 || x.regions[client] == nil {
		return nil
	}
	region := &caps.Region{}
	var end uint64
	for _, r := range x.of(client) {
		if r.off < end {
			continue
		}
		end = math.MaxUint64
		if next := x.nextOfAnother(r, client); next.end != 0 {
			end = next.off
		}
		region.Ranges = append(region.Ranges, caps.Range{Off: r.off, End: end})
	}
	return region
}

// nearest returns the regions that conflict with region if any region of the index does, given that those
// are disjoint. A nil region is the whole file.
func (x *regionIndex) nearest(region *caps.Region) (list []*caps.Region) {
	ranges := []caps.Range{{End: math.MaxUint64}}
	if region != nil {
		ranges = region.Ranges
	}
	for _, r := range ranges {
		if last := x.before(ownedRange{off: r.End}); last.end != 0 {
			list = append(list, x.regions[last.client])
		}
	}
	return list
}
