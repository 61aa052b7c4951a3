package writeback

import (
	"bytes"
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/buffer"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/objecter"
	"github.com/capstan-fs/capstan/wire"
)

// Room is what a write needs before it is accepted: memory within dirty_max, and space that the OSDs
// have granted. A write without a grant is not buffered, so that the OSD's answer reaches the caller.
// A Room is used at once, by Accept, WriteThrough or Charge, or else it is given to Cancel.
type Room struct {
	Granted bool
	need    buffer.Need
}

// Admit returns the room for a write of r. It reports false if it had to wait instead, after which
// the caller checks everything again. It fails with ENOSPC if an OSD is full.
func (w *Writer) Admit(o *op.Op, in *inode.Inode, r extent.Range) (room Room, ok bool, err error) {
	n := int64(r.Len())
	room = Room{true, buffer.Need{Bytes: n, Memory: n + n/4, Space: r.Space()}} // the allocator rounds up
	why := op.ForObjects.On(in.Ino)
	objects := make([]wire.ObjectID, 0, 2)
	for s := range objio.Spans(in.Layout, r) {
		id, memory, crowded := in.Buffer.Cost(s.Index)
		if crowded {
			freed := w.Budget.Freed()
			w.Flush(in)
			return room, false, o.Wait(why, freed)
		}
		room.need.Memory += int64(memory)
		if id.Name == "" {
			id = in.Object(s.Index)
		}
		objects = append(objects, id)
	}
	v := w.Budget.Reserve(room.need, w.Env.Now())
	wait, grant := v.Freed, 2*uint64(max(w.Budget.Limit(), buffer.UnbufferedMax))
	for _, id := range objects {
		// Concurrent writes have not charged their space yet, so this one asks for theirs too.
		state, changed := w.Store.Space(id, room.need.Space+v.Others, grant)
		if state == objecter.SpaceFull && v.Others > 0 { // theirs may be for other OSDs
			if state, changed = w.Store.Space(id, room.need.Space, grant); state == objecter.SpaceGranted {
				state = objecter.SpaceUnknown
			}
		}
		if state == objecter.SpaceUnknown {
			room.Granted = false
		} else if state == objecter.SpaceFull {
			err = syscall.ENOSPC
			break
		} else if state != objecter.SpaceGranted {
			wait, v.FlushAll = changed, v.FlushAll || state == objecter.SpaceShort && w.Budget.FlushDue(w.Env.Now())
			break
		}
	}
	if ok = err == nil && wait == nil && !v.FlushAll; ok {
		return room, true, nil
	}
	if v.Fits {
		w.Cancel(room)
	}
	if v.FlushAll {
		w.FlushAll(o)
	}
	if err == nil && wait != nil {
		err = o.Wait(why, wait)
	}
	return room, false, err
}

// Cancel gives room back.
func (w *Writer) Cancel(room Room) { w.Budget.Cancel(room.need) }

// Accept buffers a write, and changes size and times.
func (w *Writer) Accept(in *inode.Inode, data []byte, off uint64, room Room) {
	w.mirror(in, data, off)
	in.Wrote(extent.At(off, len(data))) // no data leaves before a successor would count the write as accepted
	w.put(in, data, off, w.launch)
	w.Cancel(room)
}

// MustPrecede reports whether a write of r that is not buffered has to wait: for the file's creation,
// or for older buffered data, which would overwrite it.
func MustPrecede(in *inode.Inode, r extent.Range) bool {
	return in.Changes.Creating() || in.Buffer.Holds(r)
}

// Charge reserves memory and space for a span that the caller writes itself, until it calls
// release.
func (w *Writer) Charge(in *inode.Inode, s objio.Span) (release func()) {
	var claim objecter.Claim
	store, memory := w.Store.Granter, int64(s.Len())+buffer.ObjectOverhead
	store.Charge(&claim, in.Object(s.Index), s.Space())
	w.Budget.Add(buffer.Usage{Memory: memory, Sending: memory})
	return func() {
		store.Release(&claim)
		w.Budget.Add(buffer.Usage{Memory: -memory, Sending: -memory})
	}
}

var copies = sync.Pool{New: func() any { return new(make([]byte, 0, 128<<10)) }}

// copyOf copies data, because a caller that is killed leaves its buffer behind while the objecter may
// still resend it. Large copies use pooled buffers, which recycle gives back.
func copyOf(data []byte) (part []byte, recycle func()) {
	b := copies.Get().(*[]byte)
	if cap(*b) > len(data)+len(data)/4 {
		copies.Put(b)
		return bytes.Clone(data), func() {}
	}
	*b = append((*b)[:0], data...)
	return *b, func() { copies.Put(b) }
}

// WriteThrough writes to the OSDs and waits. The caller has counted it in Use.Writes.
func (w *Writer) WriteThrough(o *op.Op, in *inode.Inode, data []byte, off uint64, room Room) (err error) {
	r, life, barrier, submit := extent.At(off, len(data)), w.Sessions.Life, w.Store.Barrier(), w.Store.Submit
	if room.Granted {
		submit = w.Store.SubmitGranted
	}
	spans, pool := slices.Collect(objio.Spans(in.Layout, r)), in.Layout.Pool
	releases, batch := make([]func(), len(spans)), objio.NewBatch(len(spans))
	for i, s := range spans {
		releases[i] = w.Charge(in, s)
	}
	w.Cancel(room)
	w.Through.Add(1)
	in.Inline.Forbid()
	o.Blocked(op.ForObjects.On(in.Ino), func() {
		for i, s := range spans {
			obj := wire.DataObject(pool, in.Ino, s.Index)
			part, recycle := copyOf(s.Of(data))
			submit(obj, []wire.ObjOp{objio.Write(s.Off, part)}, barrier, completion(in, obj, func(_ *op.Op, err error) {
				releases[i]()
				if err == nil {
					recycle()
					w.outdate(in, extent.At(off+s.At, len(part)))
				}
				batch.End(err)
			}))
		}
		err = batch.Sleep(o)
	})
	w.Sessions.CheckFence(o, life, err)
	switch {
	case life != w.Sessions.Life:
		return op.ErrLost // the new instance has no right to say what the old one wrote
	case err == nil:
		w.full.Store(false)
	case errors.Is(err, op.ErrInterrupted):
		w.Outlive(in, batch, func() {
			if in.Cap.Implemented().Has(caps.FileWr) {
				in.Wrote(r)
			}
		})
	}
	return err
}

// Outlive keeps Fw until the OSDs have carried out the writes of a caller that was killed. Otherwise
// they could overwrite what other hosts write. It then calls done, if they have succeeded.
func (w *Writer) Outlive(in *inode.Inode, b *objio.Batch, done func()) {
	life := w.Sessions.Life
	in.Use.BeginWrite()
	in.Go("", func(o *op.Op) {
		if o.Await(b.Done) && life == w.Sessions.Life && !b.Failed() {
			done()
		}
		in.EndWrite()
	})
}

// WithCopyMemory runs f once n bytes may be read for copy_file_range.
func (w *Writer) WithCopyMemory(o *op.Op, ino wire.Ino, n int64, f func() error) error {
	for {
		v := w.Budget.BeginCopy(n, w.Env.Now())
		if v.FlushAll {
			w.FlushAll(o)
		}
		if v.Fits {
			defer w.Budget.EndCopy(n)
			return f()
		}
		if err := o.Wait(op.ForObjects.On(ino), v.Freed); err != nil {
			return err
		}
	}
}
