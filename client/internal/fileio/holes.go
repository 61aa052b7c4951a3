package fileio

import (
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// A hole is an object that is absent, or a range for which an object has no blocks.

// settle makes the OSDs tell the truth about a file, and returns its size. With Fr or Fw in hand no
// other host buffers, and this one writes back its dirty pages and its buffer.
func (f *Files) settle(o *op.Op, h *inode.Handle) (size uint64, err error) {
	in, bits := h.Inode, ioCap(h)
	if in.InSnapshot() {
		return in.Attr.Size, nil
	}
	if err = h.Lost(); err == nil && in.IsFile() {
		if err = f.Caps.Need(o, in, h, bits); err == nil && in.Kernel.Pages() && in.Use.Opens().ReadWrite > 0 {
			err = f.Kernel.WriteBack(o, in, extent.Whole)
		}
		if err == nil {
			err = f.emptyBuffer(o, h, bits)
		}
	}
	if err == nil {
		err = f.Requests.Refresh(o, in, wire.MaskFile)
	}
	return in.Attr.Size, err
}

// lacksHoles reports whether the attributes show that there is only data up to end. Stores to a mapping
// may not have reached them yet.
func lacksHoles(in *inode.Inode, end uint64) bool {
	return !in.Attr.Sparse && in.Knows(wire.MaskFile) && in.Mapping == nil && end <= in.Attr.Size
}

// dataIn lists the parts of r that hold data, in order.
func (f *Files) dataIn(o *op.Op, in *inode.Inode, r extent.Range) (data []extent.Range, err error) {
	if in.Inline.Active() || lacksHoles(in, r.End) {
		return []extent.Range{r}, nil
	}
	spans, batch, err := f.callSpans(o, in, wire.ObjExtents, r)
	for i := 0; i < len(spans) && err == nil; i++ {
		var stored []wire.Extent
		stored, err = extentsOf(batch.Results[i])
		for _, e := range stored {
			s := spans[i]
			shift := r.Off + s.At - s.Off
			switch from, to, n := max(e.Off, s.Off), min(e.Off+e.Len, s.End), len(data); {
			case from >= to:
			case n > 0 && data[n-1].End == from+shift:
				data[n-1].End = to + shift
			default:
				data = append(data, extent.Between(from+shift, to+shift))
			}
		}
	}
	return data, err
}

// Seek finds the first data, or the first hole, at or behind off. The end of the file counts as a hole.
func (f *Files) Seek(o *op.Op, h *inode.Handle, off uint64, hole bool) (uint64, error) {
	var found, size uint64
	err := f.untilCurrent(o, func() error {
		if _, err := f.settle(o, h); err != nil {
			return err
		}
		return f.search(o, h, func(present uint64) (err error) {
			size = present
			found, err = f.seek(o, h.Inode, off, size, hole)
			return err
		})
	})
	switch {
	case err != nil:
		return 0, err
	case off >= size || !hole && found >= size:
		return 0, syscall.ENXIO
	}
	return found, nil
}

// seek returns size if it finds nothing.
func (f *Files) seek(o *op.Op, in *inode.Inode, off, size uint64, hole bool) (uint64, error) {
	switch dense := !in.IsFile() || in.Inline.Active() || lacksHoles(in, size); {
	case off >= size, dense && hole:
		return size, nil
	case dense:
		return off, nil
	case hole:
		return f.nextHole(o, in, off, size)
	}
	return f.nextData(o, in, off, size)
}

// nextHole returns the first offset from at on that holds no data, or size.
func (f *Files) nextHole(o *op.Op, in *inode.Inode, at, size uint64) (uint64, error) {
	for batch := uint64(1); at < size; batch = min(2*batch, objectBatch) {
		end := min(size, at+batch*in.Layout.Run()-at%in.Layout.Run())
		data, err := f.dataIn(o, in, extent.Between(at, end))
		if err != nil || len(data) == 0 || data[0].Off > at {
			return at, err
		}
		if at = data[0].End; at < end {
			break
		}
	}
	return at, nil
}

// nextData returns the first offset from off on that holds data, or size. It remembers the hole,
// because a copy crosses a long one in many calls.
func (f *Files) nextData(o *op.Op, in *inode.Inode, off, size uint64) (uint64, error) {
	b := &in.Blocks
	version, cacheable := b.Version(), in.Buffer == nil && in.Knows(wire.MaskFile) && size == in.Attr.Size
	if cacheable && b.Hole().Overlaps(extent.At(off, 1)) {
		return b.Hole().End, nil
	}
	at, err := f.findData(o, in, off, size)
	if err == nil && cacheable {
		b.FoundHole(extent.Between(off, at), version)
	}
	return at, err
}

// findData visits objects in the order of their first bytes, until none can have earlier data.
func (f *Files) findData(o *op.Op, in *inode.Inode, off, size uint64) (found uint64, err error) {
	layout := in.Layout
	first, _, _ := layout.Locate(off)
	indexes := []uint64{first}
	next, _ := layout.Objects(off, size)
	found = size
	if next == first {
		next++
	}
	for perPG := uint32(1); err == nil; perPG = min(4*perPG, wire.MaxListed) {
		for _, i := range indexes {
			r := extent.Between(layout.Below(i, off), layout.Below(i, found))
			if at, err := f.firstData(o, in, i, r); err != nil {
				return 0, err
			} else if at < r.End {
				found = layout.FileOffset(i, at)
			}
		}
		_, last := layout.Objects(off, found)
		if next >= last {
			break
		}
		indexes, next, err = f.objectsWithData(o, in, next, last, perPG)
	}
	return found, err
}

// firstData returns the first offset in a range of an object that holds data, or its end.
func (f *Files) firstData(o *op.Op, in *inode.Inode, index uint64, r extent.Range) (uint64, error) {
	if r.Off >= r.End {
		return r.End, nil
	}
	res, err := f.CallObjects(o, in, []uint64{index}, func(uint64) []wire.ObjOp { return objio.On(wire.ObjExtents, r) })
	if err != nil {
		return r.End, err
	}
	stored, err := extentsOf(res[0])
	for _, e := range stored {
		if e.Off+e.Len > r.Off {
			return min(max(e.Off, r.Off), r.End), err
		}
	}
	return r.End, err
}

const (
	copyChunk = 8 << 20 // read at a time, at most
	copyWrite = 1 << 20 // written at a time, at most
	// maxCopy is the data that one call moves: the kernel calls again, and a signal gets its turn.
	maxCopy = 256 << 20
	// maxCopyRange is the length of one call with its holes: FUSE reports it in 32 bits.
	maxCopyRange = 1<<32 - copyChunk
)

// rangeCopy is one call of Copy. Offsets are those of the source.
type rangeCopy struct {
	*Files
	o         *op.Op
	from, to  *inode.Handle
	start, at uint64
	shift     uint64 // added to get the destination's offset, modulo 2^64
	end       uint64 // falls if the source is truncated meanwhile
	moved     uint64
	life      uint64 // of the client when the source was settled
}

// Copy copies up to n bytes with their holes, and says how many. It locks one file at a time.
func (f *Files) Copy(o *op.Op, from *inode.Handle, fromOff uint64, to *inode.Handle, toOff, n uint64) (uint64, error) {
	cp := rangeCopy{Files: f, o: o, from: from, to: to, start: fromOff, at: fromOff, shift: toOff - fromOff, life: f.Sessions.Life}
	cp.with(to)
	if !from.Read || !to.Write || to.Append {
		return 0, syscall.EBADF
	}
	// To repeat what a crashed process has copied could undo what another host has written since.
	switch {
	case o.At(mountstate.Copied):
		return uint64(o.Progress.Tid), nil
	case o.At(mountstate.Storing) && !to.Inode.Locks.Excludes(toOff, toOff+min(n, maxCopyRange)):
		return 0, op.ErrLost
	}
	o.Reach(mountstate.Repeatable)
	size, err := f.settle(o, cp.with(from))
	if err != nil || fromOff >= size {
		return 0, err
	}
	// The data counts against dirty_max. A small file may have been prefetched, so it goes through the cache.
	o.Uncached, o.Loan = size > copyWrite, nil
	cp.end = fromOff + min(n, size-fromOff, maxCopyRange)
	for err == nil && cp.at < cp.end && cp.moved < maxCopy {
		err = cp.step()
	}
	if cp.at > fromOff {
		return cp.at - fromOff, nil // after an error the next call meets it again
	}
	return 0, err
}

func (cp *rangeCopy) with(h *inode.Handle) *inode.Handle {
	cp.o.Unlock(0)
	h.Inode.Lock(cp.o)
	return h
}

// survey finds the data of the first chunk behind any hole at cp.at, and where that chunk ends.
func (cp *rangeCopy) survey() (data []extent.Range, end uint64, _ error) {
	in := cp.with(cp.from).Inode
	if cp.life != cp.Sessions.Life {
		cp.life = cp.Sessions.Life
		if _, err := cp.settle(cp.o, cp.from); err != nil {
			return nil, 0, err
		}
	}
	err := cp.search(cp.o, cp.from, func(size uint64) (err error) {
		cp.end = min(cp.end, size)
		start := cp.at
		end = cp.end
		if in.Attr.Sparse && start < end {
			start, err = cp.nextData(cp.o, in, start, size)
		}
		if err == nil && start < end {
			end = min(end, start+uint64(min(max(cp.Data.Budget.Limit()/4/extent.BlockBytes, 1)*extent.BlockBytes, copyChunk)))
			data, err = cp.dataIn(cp.o, in, extent.Between(start, end))
		}
		return err
	})
	return data, end, err
}

// step copies the hole at cp.at, if there is one, and a chunk behind it.
func (cp *rangeCopy) step() error {
	var data []extent.Range
	var end uint64
	err := cp.untilCurrent(cp.o, func() (err error) {
		data, end, err = cp.survey()
		return err
	})
	for i := 0; i < len(data) && err == nil && data[i].Off < cp.end; i++ {
		if r := data[i]; cp.holeUpTo(r.Off, &err) {
			cp.o.Unlock(0)
			err = cp.Data.WithCopyMemory(cp.o, cp.to.Inode.Ino, int64(r.Len()), func() error { return cp.copyData(r) })
		}
	}
	cp.holeUpTo(min(end, cp.end), &err)
	return err
}

// holeUpTo does nothing after an error, and reports whether there is none.
func (cp *rangeCopy) holeUpTo(end uint64, err *error) bool {
	if *err == nil && cp.at < end {
		if *err = cp.Fallocate(cp.o, cp.with(cp.to), extent.Between(cp.at+cp.shift, end+cp.shift), true, true); *err == nil {
			cp.advance(end)
		}
	}
	return *err == nil
}

func (cp *rangeCopy) advance(to uint64) {
	cp.at = to
	cp.o.ReachCopied(to - cp.start)
}

func (cp *rangeCopy) copyData(r extent.Range) error {
	data, err := cp.Read(cp.o, cp.with(cp.from), r, false)
	if err != nil {
		return err
	}
	if n := uint64(len(data)); n < r.Len() { // the source has been truncated
		cp.end = r.Off + n
	}
	for part := range slices.Chunk(data, copyWrite) {
		if err := cp.Write(cp.o, cp.with(cp.to), part, cp.at+cp.shift, WriteFlags{Kill: !cp.o.Thread && cp.o.UID != 0}); err != nil {
			return err
		}
		cp.moved += uint64(len(part))
		cp.advance(cp.at + uint64(len(part)))
	}
	return nil
}
