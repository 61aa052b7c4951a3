package extent

import (
	"math"
	"slices"
	"sort"

	"github.com/capstan-fs/capstan/wire"
)

// Extent is a run of bytes that the OSDs do not have yet.
type Extent struct {
	Off  uint64
	Data []byte
	seq  uint64 // of the oldest write in it
}

// End is the offset behind the last byte.
func (e *Extent) End() uint64 { return e.Off + uint64(len(e.Data)) }

// List is disjoint extents in order.
type List []Extent

const (
	// Overhead is the memory that an extent takes besides its data.
	Overhead = 96
	// GrowMax is the size up to which consecutive writes extend one extent.
	GrowMax = 256 << 10
	// JoinMax is the size up to which Take joins neighbours, if one of them is below joinSmall.
	JoinMax   = 1 << 20
	joinSmall = 64 << 10
	// TakeMax bounds the result of Take, unless that is one extent.
	TakeMax = 8 << 20
)

// find returns the index of the first extent that ends behind off.
func (x List) find(off uint64) int {
	return sort.Search(len(x), func(i int) bool { return x[i].End() > off })
}

// Put lays a copy of data over the list, as write number seq. It returns how many bytes are new.
func (x List) Put(off uint64, data []byte, seq uint64) (List, int) {
	end := off + uint64(len(data))
	i := x.find(off)
	if i > 0 && x[i-1].End() == off && (i == len(x) || x[i].Off >= end) {
		if p := &x[i-1]; len(p.Data)+len(data) <= GrowMax {
			p.Data = append(p.Data, data...)
			return x, len(data)
		}
	}
	if i < len(x) && x[i].Off <= off && end <= x[i].End() {
		copy(x[i].Data[off-x[i].Off:], data)
		return x, 0
	}
	// An extent that sticks out is overwritten in place: a cut-off rest would keep all its memory.
	if i < len(x) && x[i].Off < off {
		n := copy(x[i].Data[off-x[i].Off:], data)
		off, data = off+uint64(n), data[n:]
		i++
	}
	j := x.find(end)
	if j < len(x) && x[j].Off < end {
		copy(x[j].Data, data[x[j].Off-off:])
		data = data[:x[j].Off-off]
	}
	if len(data) == 0 {
		return x, 0
	}
	e, grew := Extent{off, clone(data), min(seq, x[i:j].Oldest())}, len(data)-x[i:j].Bytes()
	return slices.Replace(x, i, j, e), grew
}

// Overlaps reports whether the list has a byte of r.
func (x List) Overlaps(r Range) bool {
	i := x.find(r.Off)
	return i < len(x) && x[i].Off < r.End
}

// AppendParts appends what the list has of r to out, moved so that r begins at offset at. The parts
// share the list's memory.
func (x List) AppendParts(out List, r Range, at uint64) List {
	for i := x.find(r.Off); i < len(x) && x[i].Off < r.End; i++ {
		from, to := max(x[i].Off, r.Off), min(x[i].End(), r.End)
		out = append(out, Extent{Off: at + from - r.Off, Data: x[i].Data[from-x[i].Off : to-x[i].Off]})
	}
	return out
}

// CopyTo copies the extents to their offsets in dst. If they overlap, the later one wins.
func (x List) CopyTo(dst []byte) {
	for _, e := range x {
		if e.Off < uint64(len(dst)) {
			copy(dst[e.Off:], e.Data)
		}
	}
}

// Bytes is the length of all data.
func (x List) Bytes() (n int) {
	for i := range x {
		n += len(x[i].Data)
	}
	return n
}

// Memory is what the list takes of the heap.
func (x List) Memory() (n int) {
	for i := range x {
		n += cap(x[i].Data) + Overhead
	}
	return n
}

// Space is the size of the blocks that the list touches.
func (x List) Space() (n uint64) {
	for i := range x {
		n += At(x[i].Off, len(x[i].Data)).Space()
		if i > 0 && (x[i-1].End()-1)/BlockBytes == x[i].Off/BlockBytes {
			n -= BlockBytes
		}
	}
	return n
}

// Oldest is the number of the oldest write in the list, or the largest number if it is empty.
func (x List) Oldest() uint64 {
	oldest := uint64(math.MaxUint64)
	for i := range x {
		oldest = min(oldest, x[i].seq)
	}
	return oldest
}

// Around returns the extents that overlap r and the two next to it. A write of r changes their
// space and memory by as much as those of the whole list.
func (x List) Around(r Range) List {
	i := x.find(r.Off)
	if i > 0 && (i == len(x) || x[i].Off >= r.Off) {
		i--
	}
	return x[i:min(x.find(r.End)+1, len(x))]
}

// Take splits off what fits into one object operation, beginning with the first extent that ends
// behind from. It joins small neighbours.
func (x List) Take(from uint64) (taken, rest List) {
	i := x.find(from)
	if i == len(x) {
		i = 0
	}
	j, n, copied := i, 0, false // copied: the last taken extent has memory of its own
	for ; j < len(x) && (n == 0 || n+len(x[j].Data) <= TakeMax); j++ {
		e := &x[j]
		n += len(e.Data)
		if len(taken) > 0 {
			p := &taken[len(taken)-1]
			if p.End() == e.Off && joins(len(p.Data), len(e.Data)) {
				if !copied {
					p.Data, copied = slices.Grow(slices.Clip(p.Data), x[j:].joinable(len(p.Data))), true
				}
				p.Data, p.seq = append(p.Data, e.Data...), min(p.seq, e.seq)
				continue
			}
			if len(taken) == wire.MaxObjOps {
				break
			}
		}
		taken, copied = append(taken, *e), false
	}
	if i == 0 && j == len(x) {
		return taken, nil
	}
	return taken, slices.Delete(x, i, j)
}

// joinable is how many of the first bytes may be joined to a neighbour of n bytes that precedes them.
func (x List) joinable(n int) (more int) {
	for i := 0; i < len(x) && (i == 0 || x[i-1].End() == x[i].Off) && joins(n+more, len(x[i].Data)); i++ {
		more += len(x[i].Data)
	}
	return more
}

// joins reports whether neighbours of these sizes are worth a copy.
func joins(a, b int) bool { return a+b <= JoinMax && min(a, b) < joinSmall }

// Cover reports whether the lists together hold all of r.
func Cover(r Range, lists ...List) bool {
	for r.Off < r.End {
		before := r.Off
		for _, x := range lists {
			if i := x.find(r.Off); i < len(x) && x[i].Off <= r.Off {
				r.Off = x[i].End()
			}
		}
		if r.Off == before {
			return false
		}
	}
	return true
}
