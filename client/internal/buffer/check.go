package buffer

import (
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/internal/base/invariant"
)

// Check states the invariants of the buffer of a file with the given size.
func (b *Buffer) Check(r *invariant.Report, size uint64) {
	r.Hold(len(b.Objects) > 0, "a buffer has data")
	if len(b.Objects) > invariant.MaxWalk {
		return
	}
	unsent := 0
	for i, ob := range b.Objects {
		r.Hold(i == 0 || b.Objects[i-1].index < ob.index, "buffered objects are in order")
		ob.check(r, b.layout.Below(ob.index, size))
		unsent += ob.bytes
		due := b.since != 0 || ob.flying != nil || ob.heldBack
		r.Hold(due, "unsent data ages, or waits for a flight or the file's creation")
	}
	r.Hold(unsent == b.unsent, "a buffer counts its unsent bytes")
}

// check takes the length that the file's size gives the object.
func (ob *Object) check(r *invariant.Report, length uint64) {
	r.Hold(len(ob.dirty)+len(ob.flying) > 0, "a buffered object has data")
	for _, x := range [...]extent.List{ob.dirty, ob.flying} {
		r.Hold(len(x) == 0 || x[len(x)-1].End() <= length, "buffered data lies within the file's size")
	}
	ob.flying.Check(r)
	if len(ob.dirty) <= invariant.MaxWalk {
		ob.dirty.Check(r)
		r.Hold(ob.bytes == ob.dirty.Bytes(), "a buffered object counts its bytes")
	}
}

// Check states the invariants of the budget, given all its buffers. None may change meanwhile.
func (b *Budget) Check(r *invariant.Report, buffers []*Buffer) {
	var unsent, flying int64
	for _, buffer := range buffers {
		unsent += int64(buffer.unsent)
		for _, ob := range buffer.Objects {
			flying += int64(ob.flying.Bytes())
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	u := b.used
	r.Hold(u.Bytes == unsent+flying && u.Flying == flying, "the budget counts the bytes of all buffers")
	r.Hold(u.Bytes <= u.Memory && u.Flying <= u.Sending, "the budget's memory includes the data")
	r.If(len(buffers) == 0, u.Memory == u.Sending, "without buffers only writes in flight take memory")
	r.Hold(min(b.reserved.Bytes, b.reserved.Memory, b.copying) >= 0, "no more room is returned than reserved")
}
