package extent

// Outside returns the parts of the extents that lie in none of the ranges, in their order. Neither the
// list nor the ranges need be sorted. The parts share the list's memory.
func (x List) Outside(ranges []Range) (parts List) {
	rest := Whole.Without(ranges)
	for _, e := range x {
		for _, r := range rest {
			if off, end := max(r.Off, e.Off), min(r.End, e.End()); off < end {
				parts = append(parts, Extent{Off: off, Data: e.Data[off-e.Off : end-e.Off]})
			}
		}
	}
	return parts
}

// Within is Outside for the parts that lie in some of the ranges.
func (x List) Within(ranges []Range) List { return x.Outside(Whole.Without(ranges)) }
