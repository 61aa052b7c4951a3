// Package buffer holds writes that have returned and that the OSDs do not have yet, and limits their
// memory. Package writeback decides when they leave.
package buffer

import (
	"cmp"
	"iter"
	"math"
	"slices"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// maxExtents limits the flights that an object needs, since they go one after the other.
	maxExtents = 32 * wire.MaxObjOps
	// scatteredExtents is where an object's write-back begins, so that an fsync or a revoke has few
	// flights left to wait for.
	scatteredExtents = 4 * wire.MaxObjOps
)

// Buffer is the unwritten data of one file, guarded by the inode's lock. Nobody else may read or
// write those bytes meanwhile (C1). The methods that only look at it accept nil.
type Buffer struct {
	Objects []*Object

	since  int64
	goal   uint64
	stored uint64 // a size at which the OSDs had all of the file
	insist bool

	budget *Budget
	store  objio.Granter // of the instance that accepted the writes
	ino    wire.Ino
	layout wire.Layout
	unsent int                    // bytes that are in no flight
	mirror *mountstate.FileBuffer // nil unless the mount outlives its process
}

// Object is the buffered part of one object. It has one flight at most, so that two writes of a
// byte cannot overtake each other.
type Object struct {
	heldBack      bool
	lent          bool // a reader may still have parts of its memory
	index         uint64
	id            wire.ObjectID
	dirty, flying extent.List
	bytes         int            // of dirty
	claim         objecter.Claim // granted space of dirty
	next          uint64         // where the next flight begins, so that all bytes get their turn
	flyingMemory  int64
}

// Flight is one vector of writes to one object.
type Flight struct {
	objio.Request
	Store  objio.Granter
	Bytes  int
	object *Object
	claim  objecter.Claim
}

// New returns an empty buffer.
func New(budget *Budget, store objio.Granter, ino wire.Ino, layout wire.Layout) *Buffer {
	return &Buffer{budget: budget, store: store, ino: ino, layout: layout}
}

// MirrorIn makes a new buffer keep a copy of its data for a successor process. The buffer closes the copy.
func (b *Buffer) MirrorIn(mirror *mountstate.FileBuffer) { b.mirror = mirror }

// Mirror adds a write to that copy. Put must follow.
func (b *Buffer) Mirror(data []byte, off uint64) { b.mirror.Put(off, data) }

// Since is the time of the oldest write for which no flush was begun, or 0.
func (b *Buffer) Since() int64 { return b.since }

// Replaces gives a buffer that was refilled from an older one the age of that.
func (b *Buffer) Replaces(since int64) { b.since = since }

// Goal is the number of the last write that is to leave without a further flush.
func (b *Buffer) Goal() uint64 { return b.goal }

// BeginFlush extends that to all writes so far.
func (b *Buffer) BeginFlush() {
	b.goal = b.budget.Seq()
	b.since = 0
}

// Settled records that the OSDs have all data that was written while the file had this size. The next
// cap update then flushes size and times, although newer data is buffered.
func (b *Buffer) Settled(size uint64) {
	b.stored = max(b.stored, size)
	b.insist = true
}

// Insists reports whether that update is still to come.
func (b *Buffer) Insists() bool { return b.insist }

// TakeStoredSize returns a size that is not ahead of the stored data, for an update.
func (b *Buffer) TakeStoredSize() uint64 {
	b.insist = false
	return max(b.Lowest(), b.stored)
}

// HoldBack records that the object's flight waits for the file's creation to be durable.
func (ob *Object) HoldBack() { ob.heldBack = true }

// LetGo ends that, and reports whether a flight was waiting.
func (ob *Object) LetGo() bool {
	held := ob.heldBack
	ob.heldBack = false
	return held
}

func (b *Buffer) search(index uint64) (int, bool) {
	return slices.BinarySearchFunc(b.Objects, index, func(o *Object, i uint64) int { return cmp.Compare(o.index, i) })
}

func (b *Buffer) find(index uint64) *Object {
	if b != nil {
		if i, ok := b.search(index); ok {
			return b.Objects[i]
		}
	}
	return nil
}

// Put copies a write into the buffer. It calls ripe for each object that should leave now. If data stays
// unsent, it starts the time until the next flush, unless that is running.
func (b *Buffer) Put(data []byte, off uint64, now func() int64, ripe func(*Object)) {
	seq, size := b.budget.seq.Add(1), uint64(b.layout.ObjectSize)
	for s := range objio.Spans(b.layout, extent.At(off, len(data))) {
		i, found := b.search(s.Index)
		overhead, grew := 0, 0
		if !found {
			id := wire.DataObject(b.layout.Pool, b.ino, s.Index)
			b.Objects, overhead = slices.Insert(b.Objects, i, &Object{index: s.Index, id: id}), ObjectOverhead
		}
		ob := b.Objects[i]
		near := ob.dirty.Around(s.Range)
		space, memory := near.Space(), near.Memory()
		ob.dirty, grew = ob.dirty.Put(s.Off, s.Of(data), seq)
		near, ob.bytes = ob.dirty.Around(s.Range), ob.bytes+grew
		b.unsent += grew
		if more := near.Space() - space; more > 0 {
			b.store.Charge(&ob.claim, ob.id, more)
		}
		b.budget.Add(Usage{Bytes: int64(grew), Memory: int64(near.Memory() - memory + overhead)})
		// An object that is written to its end, or all over, will hardly be written again soon.
		if uint64(ob.bytes) >= size || s.End == size && ob.bytes >= extent.JoinMax || ob.bytes >= extent.TakeMax ||
			len(ob.dirty) >= scatteredExtents {
			ripe(ob)
		}
	}
	if b.since == 0 && b.Unsent() {
		b.since = now()
	}
}

// Cost returns the name of an object if it is buffered, the most memory that a write adds to it
// besides the data, and whether it has too many extents to take one.
func (b *Buffer) Cost(index uint64) (id wire.ObjectID, memory int, crowded bool) {
	memory = ObjectOverhead + extent.Overhead
	if ob := b.find(index); ob != nil { // the write may extend an extent, which then has spare capacity
		return ob.id, memory + min(ob.bytes, extent.GrowMax)/2, len(ob.dirty) >= maxExtents
	}
	return id, memory, false
}

// Streaming reports whether so much is buffered that the writer is likely to outrun write-back.
func (b *Buffer) Streaming() bool { return b != nil && b.unsent > 1<<20 }

// Unsent reports whether some data is in no flight.
func (b *Buffer) Unsent() bool { return b.unsent > 0 }

// Ready reports whether a flight can begin.
func (ob *Object) Ready() bool { return ob.flying == nil && len(ob.dirty) > 0 }

// Launch begins a flight of an object that is Ready.
func (b *Buffer) Launch(ob *Object) *Flight {
	memory := ob.dirty.Memory()
	ob.flying, ob.dirty = ob.dirty.Take(ob.next)
	n := ob.flying.Bytes()
	ob.flyingMemory, ob.bytes, ob.next = int64(memory-ob.dirty.Memory()), ob.bytes-n, ob.flying[len(ob.flying)-1].End()
	if b.unsent -= n; b.unsent == 0 { // so that expiry does not cut the next object of a stream in two
		b.since = 0
	}
	b.budget.Add(Usage{Flying: int64(n), Sending: ob.flyingMemory})
	f := &Flight{Request: objio.Request{Object: ob.id, Ops: make([]wire.ObjOp, len(ob.flying))}, Store: b.store, Bytes: n, object: ob}
	rest := ob.claim.Split(ob.dirty.Space())
	f.claim, ob.claim = ob.claim, rest
	for i, e := range ob.flying {
		f.Ops[i] = objio.Write(e.Off, e.Data)
	}
	return f
}

// Has reports whether f carries data of this buffer, and not of one that was dropped.
func (b *Buffer) Has(f *Flight) bool { return b.find(f.object.index) == f.object }

// Release returns the space that was granted for the flight.
func (f *Flight) Release() { f.Store.Release(&f.claim) }

// Land ends a flight. It returns its bytes, and its object if more of that is to leave.
func (b *Buffer) Land(f *Flight) (n int64, again *Object) {
	ob := f.object
	n = int64(ob.flying.Bytes())
	freed := Usage{-n, -n, -ob.flyingMemory, -ob.flyingMemory}
	b.unmirrorFlight(ob)
	if !ob.lent {
		ob.flying.Recycle() // a copy of the request that is still queued somewhere fails its checksum
	}
	ob.flying, ob.flyingMemory = nil, 0
	if len(ob.dirty) == 0 {
		i, _ := b.search(ob.index)
		b.Objects, freed.Memory = slices.Delete(b.Objects, i, i+1), freed.Memory-ObjectOverhead
	} else if ob.dirty.Oldest() <= b.goal {
		again = ob
	}
	if len(b.Objects) == 0 {
		b.closeMirror()
	}
	b.budget.Add(freed)
	return n, again
}

// unmirrorFlight removes the bytes of a flight from the copy, except those that were written again since.
func (b *Buffer) unmirrorFlight(ob *Object) {
	if b.mirror == nil {
		return
	}
	for _, e := range ob.flying {
		stored := extent.At(e.Off, len(e.Data))
		for _, newer := range ob.dirty.AppendParts(nil, stored, e.Off) {
			b.unmirror(ob, extent.Between(stored.Off, newer.Off))
			stored.Off = newer.End()
		}
		b.unmirror(ob, stored)
	}
}

func (b *Buffer) unmirror(ob *Object, r extent.Range) {
	for part := range b.inFile(ob, r) {
		b.mirror.Forget(part.Off, part.End)
	}
}

func (b *Buffer) closeMirror() {
	b.mirror.Close()
	b.mirror = nil
}

// inFile yields the ranges of the file that make up a range of an object, which may span stripe units.
func (b *Buffer) inFile(ob *Object, r extent.Range) iter.Seq[extent.Range] {
	return func(yield func(extent.Range) bool) {
		for r.Off < r.End {
			off := b.layout.FileOffset(ob.index, r.Off)
			_, _, n := b.layout.Locate(off)
			n = min(n, r.Len())
			if !yield(extent.Between(off, off+n)) {
				return
			}
			r.Off += n
		}
	}
}

// Drop forgets everything, flights included, and returns how many bytes that was.
func (b *Buffer) Drop() (n int64) {
	b.closeMirror()
	for _, ob := range b.Objects {
		flying, dirty := int64(ob.flying.Bytes()), int64(ob.bytes)
		memory := ob.flyingMemory + int64(ob.dirty.Memory()) + ObjectOverhead
		b.budget.Add(Usage{-flying - dirty, -flying, -memory, -ob.flyingMemory})
		b.store.Release(&ob.claim)
		n += flying + dirty
	}
	return n
}

// HoldsUpTo reports whether a write with a number up to seq has yet to land.
func (b *Buffer) HoldsUpTo(seq uint64) bool {
	return b != nil && slices.ContainsFunc(b.Objects, func(ob *Object) bool {
		return min(ob.dirty.Oldest(), ob.flying.Oldest()) <= seq
	})
}

// Flying reports whether a flight is under way.
func (b *Buffer) Flying() bool {
	return b != nil && slices.ContainsFunc(b.Objects, func(ob *Object) bool { return ob.flying != nil })
}

// Lowest is the first byte of the file that the OSDs lack.
func (b *Buffer) Lowest() uint64 {
	low := uint64(math.MaxUint64)
	for _, ob := range b.Objects {
		for _, x := range [...]extent.List{ob.dirty, ob.flying} {
			if len(x) > 0 {
				low = min(low, b.layout.FileOffset(ob.index, x[0].Off))
			}
		}
	}
	return low
}

// Holds reports whether a byte of the file's range r is buffered.
func (b *Buffer) Holds(r extent.Range) bool {
	if b == nil {
		return false
	}
	for s := range objio.Spans(b.layout, r) {
		if ob := b.find(s.Index); ob != nil && (ob.dirty.Overlaps(s.Range) || ob.flying.Overlaps(s.Range)) {
			return true
		}
	}
	return false
}

// Parts returns the buffered bytes of r with offsets in r, and whether they cover it. Later parts
// are newer. They share the buffer's memory, and so may be read only under the inode's lock.
func (b *Buffer) Parts(r extent.Range) (parts extent.List, all bool) {
	if b == nil {
		return nil, false
	}
	all = true
	for s := range objio.Spans(b.layout, r) {
		ob := b.find(s.Index)
		all = all && ob != nil && extent.Cover(s.Range, ob.dirty, ob.flying)
		if ob != nil {
			ob.lent = true
			parts = ob.dirty.AppendParts(ob.flying.AppendParts(parts, s.Range, s.At), s.Range, s.At)
		}
	}
	return parts, all
}

// All returns the data by its offset in the file. Later extents are newer.
func (b *Buffer) All() (all extent.List) {
	if b == nil {
		return nil
	}
	for _, ob := range b.Objects {
		ob.lent = true
		for _, e := range slices.Concat(ob.flying, ob.dirty) {
			for part := range b.inFile(ob, extent.At(e.Off, len(e.Data))) {
				all = append(all, extent.Extent{Off: part.Off, Data: e.Data[:part.Len()]})
				e.Data = e.Data[part.Len():]
			}
		}
	}
	return all
}
