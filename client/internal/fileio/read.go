package fileio

import (
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/readahead"
	"github.com/capstan-fs/capstan/client/internal/usage"
	"github.com/capstan-fs/capstan/wire"
)

func usable(o *op.Op, h *inode.Handle) error {
	if err := h.LostFor(o); err != nil || h.Inode.IsFile() && h.Inode.Layout.ObjectSize != 0 {
		return err
	}
	return syscall.EINVAL
}

// Read reads r. With page the kernel keeps the result. Such a read does not wait for caps here (B3):
// without Fc its pages count as outdated.
func (f *Files) Read(o *op.Op, h *inode.Handle, r extent.Range, page bool) ([]byte, error) {
	return f.ReadAfter(o, h, r, page, func() error { return nil })
}

// ReadAfter is Read for a caller that waits for caps itself, in admit. That runs again if the read is repeated.
func (f *Files) ReadAfter(o *op.Op, h *inode.Handle, r extent.Range, page bool, admit func() error) (data []byte, _ error) {
	outdated := false
	err := f.untilCurrent(o, func() (err error) {
		if outdated { // admit may let a read go on without Fr, whose grant brings the new layout and size
			if err := f.Caps.Await(o, h.Inode, capability.Need{Bits: caps.FileRd, Range: r, Handle: h}); err != nil {
				return err
			}
		}
		if err = admit(); err == nil && h.Inode.Stranded {
			err = f.Sessions.AwaitReclaim(o)
		}
		if err == nil {
			data, err = f.read(o, h, r, page)
		}
		outdated = errors.Is(err, errOutdated)
		return err
	})
	if err == nil { // the loss may have come during a wait
		err = h.Guarded(page)
	}
	if err != nil {
		return nil, err
	}
	f.Usage.Moved(h.Inode, usage.ActorOf(o), len(data), 0)
	return data, nil
}

// keep gets a cap for a file that an eviction has left without one. It fails if the file is gone.
func (f *Files) keep(o *op.Op, h *inode.Handle) error {
	// After a takeover, a handle that a loss of locks has spared seems to have been opened since.
	life := f.Sessions.Life
	if h.Life == life && h.Inode.Errors.LocksLost() != life || h.Inode.Cap.ID() != 0 {
		return nil
	}
	return f.Requests.Fetch(o, h.Inode, wire.MaskFile)
}

func (f *Files) read(o *op.Op, h *inode.Handle, r extent.Range, page bool) ([]byte, error) {
	in := h.Inode
	if err := usable(o, h); err != nil {
		return nil, err
	} else if in.InSnapshot() {
		return f.readImmutable(o, h, r, page)
	}
	in.Use.NoteRead(f.Env.Now())
	if in.Cap.Reported() == 0 {
		in.Activate() // a tick tells the rank what it wants
	}
	if page {
		if err := f.keep(o, h); err != nil {
			return nil, err
		}
		f.Kernel.Filling(in)
	} else if err := f.Caps.Await(o, in, capability.Need{Bits: caps.FileRd, Range: r, Handle: h}); err != nil {
		return nil, err
	}
	if data, isInline, err := f.Inline.Read(o, h, r); isInline || err != nil {
		return data, err
	}
	view := viewOf(in)
	data, err := f.readStored(o, h, r, page)
	if err == nil && !view.current() {
		return nil, errOutdated
	}
	return data, err
}

// readStored reads a live file that is not inline. A revoke of Fr waits for it.
func (f *Files) readStored(o *op.Op, h *inode.Handle, r extent.Range, page bool) ([]byte, error) {
	in := h.Inode
	counted := in.Holds(caps.FileRd)
	beginRead := func() {
		if counted {
			in.Use.BeginRead()
		}
	}
	endRead := func() {
		if counted && in.Use.EndRead() {
			in.Changed.Wake()
		}
	}
	// The rank may need Fr back before it can answer, and a revoke waits for the counted reads.
	fetchSize := func() error {
		endRead()
		defer beginRead()
		return f.Requests.Fetch(o, in, wire.MaskFile)
	}
	beginRead()
	defer endRead()
	for {
		exact, size := in.Knows(wire.MaskFile), in.Attr.Size
		if exact {
			r.End = min(r.End, size)
			if r.Off >= size {
				return nil, nil
			}
			if data, err := f.readCached(o, h, r, page); data != nil || err != nil {
				return data, err
			}
		}
		data, end, err := f.readObjects(o, in, r)
		if !exact && r.End > size && errors.Is(err, syscall.EIO) {
			// A file that was open when a PG was given up has bytes past its end marked as lost.
			if !page {
				if err := fetchSize(); err != nil {
					return nil, err
				}
			}
			if r.Off >= in.Attr.Size {
				return nil, nil
			}
			r.End = min(r.End, in.Attr.Size)
			continue
		}
		if err != nil || exact {
			return data, err
		}
		// Another host may have made the file longer. The bytes that are there count, and the rank is
		// asked before a direct read says that the file ends.
		if end = max(end, size); !page && end < r.End {
			if err := fetchSize(); err != nil {
				return nil, err
			}
		}
		switch {
		case end < min(in.Attr.Size, r.End): // it has grown since, so the zeros are outdated
		case end <= r.Off:
			return nil, nil
		default:
			return data[:min(r.End, end)-r.Off], nil
		}
	}
}

// readCached serves r, which lies within the size, through the read cache. It returns nil if the caller
// must read the objects itself. No revoke waits for read-ahead: it outdates the chunks instead.
func (f *Files) readCached(o *op.Op, h *inode.Handle, r extent.Range, page bool) (data []byte, err error) {
	in := h.Inode
	if o.Uncached || o.NoReadAhead || in.Use.Opens().Read == 0 || !in.Cap.Issued().Has(caps.FileRd|caps.FileCache) {
		return nil, nil
	}
	plan, fetch := f.Ahead.Plan(&in.Ahead, &h.Stream, f.describe(in, r, page)), f.fetcher(in)
	defer plan.Release()
	var failed *readahead.Chunk
	serve := func() {
		fetch(plan.Fetches)
		for _, ch := range plan.Chunks {
			if !op.Fired(ch.Done) {
				err = o.Sleep(ch.Done)
			}
			if err != nil {
				return
			} else if ch.Failed { // perhaps outside r
				failed = ch
				return
			}
		}
		if len(plan.Chunks) > 0 {
			data = plan.Bytes(r, o.Loan)
		}
	}
	switch {
	case slices.ContainsFunc(plan.Chunks, func(ch *readahead.Chunk) bool { return !op.Fired(ch.Done) }):
		o.Blocked(op.ForObjects.On(in.Ino), serve)
	case len(plan.Fetches) > 0:
		o.Unlocked(serve)
	default:
		serve()
	}
	if failed != nil {
		f.Ahead.Drop(in.Ahead, failed.Range, 0)
	}
	return data, err
}

func (f *Files) describe(in *inode.Inode, r extent.Range, page bool) *readahead.Read {
	return &readahead.Read{Range: r, Layout: in.Layout, Size: in.Attr.Size, Version: in.Blocks.Version(), Page: page,
		Buffered: in.Buffer.Holds, Limit: f.CacheLimit(), Now: f.Env.Now()}
}

// CacheLimit is that of the read cache.
func (f *Files) CacheLimit() int64 { return min(f.Data.Budget.Limit(), readahead.MaxBytes) }

// fetcher returns the function that begins to read chunks of in. That runs without locks.
func (f *Files) fetcher(in *inode.Inode) func([]*readahead.Chunk) {
	layout, read, pooled := in.Layout, f.reader(in), f.Store.Metered
	return func(chunks []*readahead.Chunk) {
		for _, ch := range chunks {
			index, off, _ := layout.Locate(ch.Off)
			ch.Pooled = pooled
			read(index, extent.Between(off, off+ch.Len()), ch.Fetched)
		}
	}
}

// Prefetch begins to read all of a file into the cache. Its size is current, and Fr and Fc are held.
func (f *Files) Prefetch(o *op.Op, in *inode.Inode) {
	chunks, fetch := f.Ahead.Prefetch(&in.Ahead, f.describe(in, extent.Between(0, in.Attr.Size), false)), f.fetcher(in)
	o.Unlocked(func() { fetch(chunks) })
}

// DropCached empties the read cache of a file, unless that is open for reading.
func (f *Files) DropCached(in *inode.Inode) {
	if in.Use.Opens().Read == 0 {
		f.Ahead.Drop(in.Ahead, extent.Whole, 0)
		in.Ahead = nil
	}
}

// callSpans runs an operation on each span of r.
func (f *Files) callSpans(o *op.Op, in *inode.Inode, kind wire.ObjOpKind, r extent.Range) ([]objio.Span, *objio.Batch, error) {
	spans := slices.Collect(objio.Spans(in.Layout, r))
	if kind == wire.ObjRead && !o.Uncached && f.usesDisk(in) && r.End <= in.Attr.Size {
		read, pool := f.reader(in), in.Layout.Pool
		batch, err := objio.Await(o, in.Ino, len(spans), func(b *objio.Batch, i int) {
			read(spans[i].Index, spans[i].Range, b.Slot(i, wire.DataObject(pool, in.Ino, spans[i].Index)))
		})
		return spans, batch, err
	}
	requests := make([]objio.Request, len(spans))
	for i, s := range spans {
		requests[i] = objio.Request{Object: in.Object(s.Index), Ops: objio.On(kind, s.Range)}
	}
	batch, err := f.Store.Call(o, in.Ino, requests)
	return spans, batch, err
}

// readObjects returns r from the buffer, else from the OSDs, else as zeros. end is where data ends, as
// far as that shows.
func (f *Files) readObjects(o *op.Op, in *inode.Inode, r extent.Range) (data []byte, end uint64, err error) {
	// What is buffered now may land after the OSD's read. What is buffered then is newer.
	buffered, all := in.Buffer.Parts(r)
	var parts extent.List
	// Without Fc, as in a region, a fence lets others overwrite the buffered range at once. A host that
	// is cut off notices that only at the OSDs (K2).
	trusted := in.Cap.Implemented()&(caps.FileCache|caps.FileLazy) != 0
	if !all || len(buffered) == 0 || !trusted {
		spans, batch, err := f.callSpans(o, in, wire.ObjRead, r)
		if err != nil {
			return nil, 0, err
		}
		for i, s := range spans {
			if res := batch.Results[i]; len(res) > 0 && len(res[0].Data) > 0 {
				parts = append(parts, extent.Extent{Off: s.At, Data: res[0].Data[:min(uint64(len(res[0].Data)), s.Len())]})
			}
		}
		newer, _ := in.Buffer.Parts(r)
		buffered = append(buffered, newer...)
	}
	if len(buffered) == 0 && len(parts) == 1 && uint64(len(parts[0].Data)) == r.Len() {
		if o.Loan != nil && f.Store.Metered {
			o.Loan.Adopt(parts[0].Data)
		}
		return parts[0].Data, r.End, nil
	}
	data, parts = make([]byte, r.Len()), append(parts, buffered...)
	parts.CopyTo(data)
	for i := range parts {
		end = max(end, parts[i].End())
	}
	return data, r.Off + end, nil
}
