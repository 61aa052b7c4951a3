package kernelcache

import (
	"bytes"
	"errors"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/objio"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/wire"
)

// A file changes in three ways, and each keeps the page bases true: past the page cache, through it,
// and by write-back of mapped pages.

const (
	// maxWrittenBases is how much is written through the page cache before a sole user stops copying it.
	maxWrittenBases = 1 << 20
	// mergeAttempts is how often scattered changes are merged with an object that others keep changing.
	mergeAttempts = 8
)

// Write writes, and keeps the kernel's pages and size in step.
func (c *Cache) Write(o *op.Op, h *inode.Handle, data []byte, off uint64, fl fileio.WriteFlags) error {
	in, r := h.Inode, extent.At(off, len(data))
	write := func() error { return c.files.WriteData(o, h, data, off, fl.Append) }
	switch {
	case fl.FromMmap:
		return c.writeBack(o, in, data, off)
	case fl.Cached:
		if err := admitCachedWrite(o, in, r); err != nil {
			return err
		}
		err := c.throughPages(o, in, data, off, write)
		if fl.Append && in.Attr.Size != r.End && in.Mapping != nil { // O_APPEND was set after the open
			in.Mapping.Bases.Outdate(0, extent.EndOfFile)
			in.Kernel.WrongPage()
			in.Kernel.FallBehind()
			c.Drop(in, extent.Whole)
		}
		return err
	case !fl.Append:
		return c.Bypass(o, in, r, write)
	}
	if err := c.Bypass(o, in, extent.Between(min(off, in.Attr.Size), extent.EndOfFile), write); err != nil {
		return err
	}
	// An append for which the kernel had an old end has left a wrong position (P4), but the next will not.
	n, size := c.notifier, in.Attr.Size
	in.Kernel.MayHaveSize(max(r.End, size))
	if c.pager != nil && size > r.End {
		o.Unlocked(func() { n.Size(in.Ino, size) })
	}
	return nil
}

// Bypass runs a change of r that does not pass the page cache. Earlier stores to a mapping are written
// back before it, and mappings show it afterwards. Not every kernel does that itself.
func (c *Cache) Bypass(o *op.Op, in *inode.Inode, r extent.Range, change func() error) error {
	if m := in.Mapping; m != nil {
		defer m.EndIO(m.BeginIO(r, false))
		if m.MayBeDirty() && (m.Bases.Outdate(r.Off, r.End) || m.HasBaseless()) {
			c.dropBriefly(o, in, r)
		}
	}
	err := change()
	switch {
	case c.pager == nil || !in.Kernel.Pages() && !in.HasStalePages():
	case in.Use.Opens().Read > 0:
		c.dropBriefly(o, in, r)
	default:
		in.Kernel.WrongPage()
	}
	return err
}

// throughPages runs a write whose data the kernel has copied into its pages. The kernel does not keep
// those locked (P2), so another thread may have dropped one and read its old content again.
func (c *Cache) throughPages(o *op.Op, in *inode.Inode, data []byte, off uint64, write func() error) error {
	c.Filling(in)
	m := in.Mapping
	if m == nil {
		return write()
	}
	io := m.BeginIO(extent.At(off, len(data)), false)
	defer m.EndIO(io)
	var reread []extent.Range
	for at, part := range pagebase.Split(off, data) {
		if r := extent.At(at, len(part)); m.Bases.ReadByOther(at, m.LastWrite(), o.PID) {
			m.Bases.Outdate(r.Off, r.End)
			reread = append(reread, r)
		} else if m.CountWritten(len(part)) > maxWrittenBases && mayLackBases(m) && !m.Bases.Covers(at, part) {
			m.NoteBaseless()
		} else {
			m.Bases.Write(at, part, epoch(m))
		}
	}
	c.evictBases(o, m, len(data))
	err := write()
	if err != nil {
		m.Bases.Outdate(io.Off, io.End)
	}
	for _, r := range reread {
		c.checkPage(o, m, r, data[r.Off-off:r.End-off])
	}
	for _, r := range slices.Clone(io.Raced) {
		c.dropBriefly(o, in, extent.Between(max(r.Off, io.Off), min(r.End, io.End)))
	}
	m.EndCachedWrite()
	return err
}

// WriteFailed drops the pages into which the kernel has copied a write that then failed (P8). The
// write may hold the lock of its last page, so that one goes after the reply, or before the next read.
func (c *Cache) WriteFailed(o *op.Op, in *inode.Inode, r extent.Range) {
	if c.pager == nil {
		return
	}
	lastPage := (r.End - 1) / pagebase.PageSize * pagebase.PageSize
	if r.Off < lastPage {
		c.dropBriefly(o, in, extent.Between(r.Off, lastPage))
	}
	c.Filling(in)
	in.Kernel.WrongPage()
	c.Drop(in, extent.Between(lastPage, r.End))
}

// checkPage finds out whether the cached page of r holds what was written to it, and drops it if not.
func (c *Cache) checkPage(o *op.Op, m *inode.Mapping, r extent.Range, written []byte) {
	pager, in := c.pager, m.Inode
	if pager == nil {
		return // unmounted
	}
	var cached []byte
	o.Unlocked(func() { cached = pager.Peek(in.Ino, r.Off, len(written)) })
	switch {
	case bytes.Equal(cached, written):
		m.Bases.WrittenBack(r.Off, written)
	case bytes.HasPrefix(written, cached):
		// The write itself may hold the page's lock, or the rest is past the size that the kernel knows.
		in.Kernel.WrongPage()
		c.Drop(in, r)
	default:
		c.dropBriefly(o, in, r)
	}
}

// writeBack takes pages that were dirtied through a mapping.
func (c *Cache) writeBack(o *op.Op, in *inode.Inode, data []byte, off uint64) error {
	m := in.Mapping
	if m == nil {
		c.Filling(in)
		return c.files.WritePages(o, in, data, off)
	}
	in.Use.NoteWrite(c.env.Now())
	if err := m.AwaitFw(func() error { return c.admitWriteBack(o, in) }); err != nil {
		return err
	}
	if m.Lost() && !m.Bases.Covers(off, data) {
		return op.ErrLost
	}
	in.Use.BeginWrite() // the changes are valid for the caps of this moment
	defer in.EndWrite()
	defer m.Writing()()
	defer c.wroteBack(m)
	// Bytes past the end would show when the file grows.
	for s := range objio.Spans(in.Layout, extent.Between(off, min(off+uint64(len(data)), in.Attr.Size))) {
		at, part := off+s.At, s.Of(data)
		if err := c.writeChanges(o, in, at, s, m.Bases.Changes(at, part, epoch(m))); err != nil {
			return err
		}
		m.Bases.WrittenBack(at, part)
	}
	return nil
}

// admitWriteBack waits for Fw, and for a reclaim, which may find that the pages belong to contents that are gone.
func (c *Cache) admitWriteBack(o *op.Op, in *inode.Inode) error {
	for {
		if err := c.need(o, in, caps.FileWr); err != nil || !in.Stranded || c.inodes.Sessions.Reclaim == nil {
			return err
		}
		if err := c.inodes.Sessions.AwaitReclaim(o); err != nil {
			return err
		}
	}
}

// wroteBack counts a write-back. The first one shows that a program stores to a mapping, which the
// rank must know for snapshots.
func (c *Cache) wroteBack(m *inode.Mapping) {
	m.Inode.Cap.NoteProgress()
	c.noteIfShared(m)
	if m.WroteBack() {
		c.files.Caps.Update(m.Inode)
	}
}

// writeChanges writes the changes of s, which lies at off in the file.
func (c *Cache) writeChanges(o *op.Op, in *inode.Inode, off uint64, s objio.Span, changes pagebase.Changes) (err error) {
	data, r := c.files.Data, extent.Between(off, off+s.Len())
	if changes.AtMost(1) || data.MayBuffer(in) && changes.AtMost(wire.MaxObjOps) {
		for at, run := range changes.Runs() {
			if err := c.files.WritePages(o, in, run, off+at); err != nil {
				return err
			}
		}
		return nil
	}
	var room writeback.Room
	for ok := false; !ok; {
		if room, ok, err = data.Admit(o, in, r); err != nil {
			return err
		}
	}
	defer data.Charge(in, s)()
	data.Cancel(room)
	for writeback.MustPrecede(in, r) {
		if err := data.AwaitProgress(o, in); err != nil {
			return err
		}
	}
	if err := in.AdmitData(o, r); err != nil {
		return err
	}
	life := c.inodes.Sessions.Life
	err = storeChanges(s, changes, func(ops ...wire.ObjOp) ([]wire.ObjResult, error) {
		res, err := c.files.CallObjects(o, in, []uint64{s.Index}, func(uint64) []wire.ObjOp { return ops })
		if life != c.inodes.Sessions.Life {
			return nil, op.ErrLost
		} else if err != nil {
			return nil, err
		}
		return res[0], nil
	})
	in.Blocks.Forget()
	if err == nil {
		fileio.StoredPages(in, r)
	}
	return err
}

// storeChanges writes changes to their object through call. More runs than fit into one vector are
// merged with the object's content, and written on condition that its version is the same.
func storeChanges(s objio.Span, changes pagebase.Changes, call func(...wire.ObjOp) ([]wire.ObjResult, error)) error {
	for try := 0; try < mergeAttempts && !changes.AtMost(wire.MaxObjOps); try++ {
		res, err := call(wire.ObjOp{Kind: wire.ObjStat}, wire.ObjOp{Kind: wire.ObjRead, Off: s.Off, Len: s.Len()})
		if err != nil {
			return err
		}
		if len(res) < 2 {
			res = make([]wire.ObjResult, 2) // an absent object has version 0
		}
		_, err = call(wire.ObjOp{Kind: wire.ObjAssertVersion, AssertN: res[0].Version}, objio.Write(s.Off, changes.Over(res[1].Data)))
		if !errors.Is(err, syscall.ERANGE) {
			return err
		}
	}
	var ops []wire.ObjOp
	for at, run := range changes.Runs() {
		if len(ops) == wire.MaxObjOps {
			if _, err := call(ops...); err != nil {
				return err
			}
			ops = nil
		}
		ops = append(ops, objio.Write(s.Off+at, bytes.Clone(run)))
	}
	_, err := call(ops...)
	return err
}
