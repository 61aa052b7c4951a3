package caps

import (
	"cmp"
	"math"
	"slices"
	"sort"
)

// MaxRanges limits the ranges of a Region.
const MaxRanges = 64

// Range is the bytes [Off, End) of a file.
type Range struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // selects the encoding
	Off, End uint64
}

// Region is a part of a file that one client has to itself: its Fr and Fw apply only there, and it
// may buffer. A nil Region is the whole file, shared with other clients. Regions are immutable.
type Region struct {
	_msgpack struct{} `msgpack:",as_array"` //nolint:unused // selects the encoding
	Ranges   []Range  // ascending and disjoint
}

// Valid reports whether a region from the network is well formed. A nil one is.
func (g *Region) Valid() bool {
	if g == nil {
		return true
	}
	for i, r := range g.Ranges {
		if r.Off >= r.End || i > 0 && g.Ranges[i-1].End > r.Off {
			return false
		}
	}
	return len(g.Ranges) > 0 && len(g.Ranges) <= MaxRanges
}

// from returns the ranges that end after off.
func (g *Region) from(off uint64) []Range {
	return g.Ranges[sort.Search(len(g.Ranges), func(i int) bool { return g.Ranges[i].End > off }):]
}

// Covers reports whether [off, end) lies within one range.
func (g *Region) Covers(off, end uint64) bool {
	if g == nil {
		return true
	}
	rest := g.from(off)
	return len(rest) > 0 && rest[0].Off <= off && end <= rest[0].End
}

// Contains reports whether g covers all of o. The shared file contains only itself.
func (g *Region) Contains(o *Region) bool {
	if g == nil || o == nil {
		return g == o
	}
	return !slices.ContainsFunc(o.Ranges, func(r Range) bool { return !g.Covers(r.Off, r.End) })
}

// Conflicts reports whether two clients cannot do I/O in g and o at the same time.
func (g *Region) Conflicts(o *Region) bool {
	if g == nil || o == nil {
		return g != o
	}
	return slices.ContainsFunc(o.Ranges, func(r Range) bool {
		rest := g.from(r.Off)
		return len(rest) > 0 && rest[0].Off < r.End
	})
}

// Divide gives each claim a region: its ranges, extended up to the next range of another claim. It
// returns nil if two claims overlap or one is nil.
func Divide(claims []*Region) []*Region {
	if slices.Contains(claims, nil) {
		return nil
	}
	type owned struct {
		Range
		region *Region
	}
	var all []owned
	regions := make([]*Region, len(claims))
	for i, claim := range claims {
		regions[i] = &Region{}
		for _, r := range claim.Ranges {
			all = append(all, owned{r, regions[i]})
		}
	}
	slices.SortFunc(all, func(a, b owned) int { return cmp.Compare(a.Off, b.Off) })
	for i, r := range all {
		if i > 0 {
			before := all[i-1]
			if before.End > r.Off {
				return nil
			}
			if before.region == r.region {
				continue
			}
			before.region.Ranges[len(before.region.Ranges)-1].End = r.Off
		}
		r.region.Ranges = append(r.region.Ranges, Range{Off: r.Off, End: math.MaxUint64})
	}
	return regions
}
