package object

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/wire"
)

// listFile executes ObjList: it lists the data objects of one file in this PG, beginning with the
// addressed object. Objects with an uncommitted removal are included, because a new interval may
// bring them back.
func (c *Collection) listFile(first string, op *wire.ObjOp, r *wire.ObjResult) uint32 {
	uncommitted := slices.Collect(c.uncommitted)
	return c.listIndexes(first, op, r, uncommitted, c.env.Map.Pools[c.pg.Pool].PGNum, func(name string) (Stat, bool) {
		if h, err := c.Head(name); err == nil && h.Removed {
			return Stat{}, slices.Contains(uncommitted, name)
		}
		st, _ := c.Stat(name)
		st.Allocated += c.Lost(name).Blocks().Bytes() // no program may take lost data for a hole
		return st, true
	})
}

// listIndexes lists the stored and the extra objects that describe accepts.
func (c *Collection) listIndexes(first string, op *wire.ObjOp, r *wire.ObjResult, extra []string, pgNum uint32,
	describe func(name string) (Stat, bool)) uint32 {
	ino, from, ok := wire.ParseDataObject(first)
	// Names sort by index only while the index has eight digits.
	if !ok || from != op.Off || from > math.MaxUint32 || op.Len == 0 || op.Len > math.MaxUint32+1-from {
		return EINVAL
	}
	to, limit := from+op.Len, int(min(max(op.Max, 1), wire.MaxListed))
	last := wire.DataObject(c.pg.Pool, ino, to-1).Name
	names := c.dataObjects(first, last, limit+1)
	for _, name := range extra {
		if name >= first && name <= last && isDataObject(name) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	l := wire.ObjListing{Next: to, PGNum: pgNum}
	for i, name := range slices.Compact(names) {
		_, index, _ := wire.ParseDataObject(name)
		if i == limit {
			l.Next = index
			break
		}
		if st, ok := describe(name); ok {
			l.Objects = append(l.Objects, wire.ListedObject{Index: index, Size: st.Size, Allocated: st.Allocated})
		}
	}
	*r = l.Results()[0]
	return 0
}

// dataObjects returns the first n or more stored data objects with names in [first, last]. Its
// batches start small because most files have few objects in a PG.
func (c *Collection) dataObjects(first, last string, n int) (names []string) {
	if _, ok := c.Stat(first); ok {
		names = append(names, first)
	}
	for after, batch := first, 4; len(names) < n; batch = min(4*batch, n) {
		page := c.List(after, batch)
		for _, o := range page {
			if after = o.Name; after > last {
				return names
			}
			if isDataObject(o.Name) {
				names = append(names, o.Name)
			}
		}
		if len(page) < batch {
			break
		}
	}
	return names
}

func isDataObject(name string) bool {
	_, index, ok := wire.ParseDataObject(name)
	return ok && index <= math.MaxUint32
}
