package object

import (
	"slices"

	"github.com/capstan-fs/capstan/internal/base/layers"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/wire"
)

// Lost returns the bytes of an object that were lost with its PG. They may lie past its size, if a
// writer had not reported how far it had come.
func (c *Collection) Lost(name string) lostdata.Ranges {
	value, ok := c.store.Xattr(c.pg, name, lostdata.Xattr)
	if !ok {
		return nil
	}
	return lostdata.Decode(value)
}

// LostWithinSize reports whether some of those bytes are known to have been part of the object.
func (c *Collection) LostWithinSize(name string) bool {
	lost := c.Lost(name)
	if len(lost) == 0 {
		return false
	}
	st, _ := c.Stat(name)
	return lost[0].Off < st.Size
}

// Revived reports whether an object has data from an older copy of its PG.
func (c *Collection) Revived(name string) bool {
	_, marked := c.store.Xattr(c.pg, name, lostdata.RevivedXattr)
	return marked
}

// markLost executes ObjMarkLost. It changes no stored byte. With revived, those bytes may be outdated, and so
// may those of an object that the vector creates.
func (x *exec) markLost(size, end uint64, revived bool) uint32 {
	if size > end || end > wire.MaxObjectBytes {
		return EINVAL
	}
	var data []wire.Extent
	if x.Existed && !x.fresh {
		data = lostdata.Ranges(x.c.store.Extents(x.c.pg, x.name)).Within(0, x.size)
	}
	lost := x.lost.Union(lostdata.Holes(data, end))
	if revived && (len(data) > 0 || !x.Existed && x.exists) {
		x.mut(lostdata.RevivedStep())
	}
	if size > x.size {
		x.mut(wire.ObjOp{Kind: wire.ObjTruncate, Off: size})
		x.size = size
	}
	x.lost = lost
	return 0
}

// storeLost adds the step that updates the record, which was before when the vector began.
func (x *exec) storeLost(before lostdata.Ranges) {
	if x.fresh {
		before = nil
	}
	switch {
	case x.Errno != 0 || slices.Equal(x.lost, before):
	case len(x.lost) > lostdata.MaxRanges:
		x.Errno, x.Lost, x.Muts = EIO, true, nil
	default:
		x.Muts = append(x.Muts, x.lost.Step())
	}
}

// markGone returns the steps that follow a truncation which keeps bytes without shards. The mark keeps
// them on the list of damage. They also get bad checksums, since an OSD of 0.3.0 ignores marks.
func (c *Collection) markGone(truncation layers.Change, gone lostdata.Ranges) (steps []wire.ObjOp) {
	lost := c.Lost(truncation.Name)
	for _, step := range truncation.Muts {
		gone, lost = gone.After(&step), lost.After(&step)
		if step.Kind == wire.ObjSetXattr && step.Key == lostdata.Xattr {
			lost = lostdata.Decode(step.Data)
		}
	}
	for _, e := range gone {
		steps = append(steps, wire.ObjOp{Kind: wire.ObjDamage, Off: e.Off, Len: e.Len})
	}
	return append(steps, lost.Union(gone).Step())
}

// BadBlocks reads an object and returns the bytes with wrong checksums. It is for jobs outside the core.
func (c *Collection) BadBlocks(name string) []wire.Extent {
	c.Prefetch(name)
	cp := wire.ObjCopy{Name: name}
	c.copyData(&cp)
	return cp.Bad
}
