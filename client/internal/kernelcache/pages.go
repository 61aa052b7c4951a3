package kernelcache

import (
	"bytes"
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel does not say when a file is mapped or a page becomes dirty. So while a file is open for
// reading and writing, the base of every page that the kernel gets is recorded, and write-back writes
// what differs from the base (write.go).

const (
	// minCachedSize leaves new and small files direct: they gain little from the page cache.
	minCachedSize = 128 << 10
	// minBaseBytes is the least limit for page bases, which otherwise is dirty_max.
	minBaseBytes = 8 << 20
	// dropLimit ends the wait for an invalidation that makes no progress.
	dropLimit = 3 * time.Second
)

// Policy is that of the pager.
func (c *Cache) Policy() Policy {
	if c.pager == nil {
		return Readers
	}
	return c.pager.Policy()
}

// Opened decides how a handle uses the page cache, which the kernel fixes at the open (F8). Appends are
// direct, because the page cache splits a write at page boundaries.
func (c *Cache) Opened(h *inode.Handle) {
	in := h.Inode
	h.ChooseCaching(c.isDirect(h), h.KeepsPages)
	if h.Read && h.Write && in.Mapping == nil && c.pager != nil {
		in.Mapping = inode.NewMapping(in, &c.bases)
		c.mapped.Add(in)
		h.ChooseCaching(h.Direct, false) // the pages have no bases
		// A snapshot recalls pages only from writers and known mappings. If a revoke has taken Fw
		// since the open's reply, its answer has not mentioned this mapping.
		if !in.Holds(caps.FileWr) {
			c.files.Caps.Update(in)
		}
	}
	in.Save()
	c.NoteShared(in)
}

func (c *Cache) isDirect(h *inode.Handle) bool {
	switch in, policy := h.Inode, c.Policy(); {
	case !h.Read || h.Append || c.notifier != nil && !c.notifier.Grows() || in.Guarded() || in.HasLostLocks():
		return true
	case policy == Mappable:
		return false
	case in.Attr.Size == 0 && c.pager != nil:
		return true // the kernel would answer a cached read itself, and the access time would stay
	case policy == LargeFiles && in.Attr.Size >= minCachedSize:
		return in.Cap.Issued()&(caps.FileShared|caps.FileExcl) == 0 // another host may be writing
	}
	return h.Direct
}

// Closed follows the close of a handle.
func (c *Cache) Closed(in *inode.Inode) {
	if in.Use.Opens().ReadWrite == 0 && in.Mapping != nil {
		in.Mapping.Bases.Clear()
		in.Mapping = nil
		c.mapped.Remove(in)
	}
	if refreshes := c.ends[in]; refreshes != nil && in.Use.Opens().Append == 0 {
		refreshes.end() // a hold would keep the mount busy
	}
	if !in.Use.Opens().Any() {
		c.shared.Remove(in)
	}
}

// Filling records that the kernel is about to have new pages.
func (c *Cache) Filling(in *inode.Inode) {
	in.Kernel.Fill(in.Holds(caps.FileCache))
	if in.Mapping != nil {
		in.Mapping.Fill()
	}
	in.Save()
	c.NoteShared(in)
}

// epoch returns the present one, or 0 if other hosts may change the file.
func epoch(m *inode.Mapping) pagebase.Epoch {
	if !m.Inode.Cap.Issued().Has(caps.FileBuffer) {
		return 0
	}
	return m.Epoch()
}

func mayLackBases(m *inode.Mapping) bool {
	return epoch(m) != 0 && !m.Inode.Cap.Revoking() && !m.Lost()
}

// need waits for the cap of a page READ or a write-back, so that no other host is buffering.
func (c *Cache) need(o *op.Op, in *inode.Inode, bit caps.Bits) error {
	if c.pager == nil {
		return nil
	}
	return c.files.Caps.Await(o, in, capability.Need{Bits: bit, Range: extent.Whole, ForPages: true})
}

// Read serves a read that bypasses the pages. Without a Pager it fills them unless the handle is direct.
func (c *Cache) Read(o *op.Op, h *inode.Handle, r extent.Range, direct bool) ([]byte, error) {
	if in := h.Inode; direct && in.Mapping.MayBeDirty() && c.Policy() == Mappable || c.pager != nil && in.Kernel.OldPages() {
		c.dropBriefly(o, in, r) // mappings then agree with the read
	}
	return c.files.Read(o, h, r, c.pager == nil && !direct)
}

// ReadPages serves a READ for the page cache, which the caller has counted in Kernel.Reads.
func (c *Cache) ReadPages(o *op.Op, h *inode.Handle, r extent.Range) ([]byte, error) {
	in, k := h.Inode, &h.Inode.Kernel
	turn := k.SyncsBegun()
	data, err := c.readPages(o, h, r)
	c.noteHoles(o, in, data, r.Off)
	if err != nil || uint64(len(data)) == r.Len() {
		return data, err
	}
	if c.pager != nil && k.RefusesShortRead(r, r.Off+uint64(len(data)), in.Use.Opens().Read > 1) {
		return nil, op.ErrLost
	}
	// The kernel takes where a reply ends for the end of the file, unless it has heard of another end
	// since it asked (S3). So a READ beyond the end lets those go first that find the end.
	if len(data) == 0 && r.Off > in.Attr.Size {
		k.Reads.BeginEmpty()
		defer k.Reads.EndEmpty()
		for !k.Reads.OnlyEmpty() {
			if err := o.Wait(op.ForObjects.On(in.Ino), k.Reads.Fewer()); err != nil {
				return nil, err
			}
		}
	}
	if turn == k.SyncsBegun() {
		k.ReadEndedAt(r.Off+uint64(len(data)), o.PID)
	}
	return data, nil
}

func (c *Cache) readPages(o *op.Op, h *inode.Handle, r extent.Range) ([]byte, error) {
	in, m, reads := h.Inode, h.Inode.Mapping, &h.Inode.Kernel.Reads
	var io *inode.PageIO
	in.Use.NoteRead(c.env.Now())
	if m != nil {
		io = m.BeginIO(r, true)
		defer m.EndIO(io)
		c.evictBases(o, m, int(r.Len()))
	}
	var current pagebase.Epoch
	data, err := c.files.ReadAfter(o, h, r, true, func() error {
		reads.Block(r)
		defer reads.Unblock(r)
		err := c.admitRead(o, in)
		if m != nil {
			current = epoch(m)
		}
		return err
	})
	if m == nil {
		return data, err
	}
	if len(io.Raced) > 0 {
		current = 0
	}
	if err == nil && in.Mapping == m {
		m.Bases.Read(r.Off, int(r.Len()), data, current, o.PID)
	}
	return data, err
}

var zeroBlock [extent.BlockBytes]byte

// noteHoles looks for holes in what the kernel is about to get, since a mapping may fill them unseen.
func (c *Cache) noteHoles(o *op.Op, in *inode.Inode, data []byte, off uint64) {
	if !in.Attr.Sparse && in.Knows(wire.MaskFile) {
		return
	}
	for block := range slices.Chunk(data, extent.BlockBytes) {
		if !bytes.Equal(block, zeroBlock[:len(block)]) {
			continue
		}
		before := in.MayHaveDirtyHoles()
		in.Kernel.Holes.Read(extent.At(off, len(data)))
		if n := c.notifier; n != nil && !before && in.MayHaveDirtyHoles() && in.KernelTrustsAttrs() {
			o.Unlocked(func() { n.Attrs(in.Ino) })
		}
		return
	}
}

// evictBases makes room for n bytes of bases of a file. Under Fb they are a mere copy of the file, and
// leave half of dirty_max to its write-back. Once some are gone, the others are worth little.
func (c *Cache) evictBases(o *op.Op, of *inode.Mapping, n int) {
	hard := max(c.files.Data.Budget.Configured(), minBaseBytes)
	exceeds := func(limit int64) bool { return c.bases.Bytes()+int64(n) > limit }
	soft := func() int64 {
		if !mayLackBases(of) {
			return hard
		} else if !of.HasBaseless() {
			return max(hard/2, minBaseBytes)
		}
		return minBaseBytes
	}
	for tries := 2*n/pagebase.PageSize + 2; tries > 0 && exceeds(soft()); tries-- {
		ch := c.bases.Oldest()
		if ch == nil {
			return
		}
		m, r := ch.File.Owner, extent.At(ch.Off, pagebase.ChunkSize)
		mark := m.Inode.Lock(o)
		switch clock := ch.File.Clock(); {
		case slices.ContainsFunc(m.IOs(), func(io *inode.PageIO) bool { return io.Overlaps(r) }):
			// Its pages may be locked, by the caller too.
		case !m.MayBeDirty():
			ch.Drop(clock)
		case m != of && !exceeds(hard):
		case ch.Current(epoch(m)) && mayLackBases(m):
			m.NoteBaseless()
			ch.Drop(clock)
		case !exceeds(hard):
		case c.dropBriefly(o, m.Inode, r):
			ch.Drop(clock)
		default:
			tries = 0
		}
		o.Unlock(mark)
	}
}

// Drop begins to write back and drop pages. The channel is closed when that is done.
func (c *Cache) Drop(in *inode.Inode, r extent.Range) <-chan struct{} {
	done, n, pager, fills := make(chan struct{}), c.notifier, c.pager, in.Kernel.Fills()
	m := cmp.Or(in.Mapping, &inode.Mapping{})
	mappedFills := m.Fills()
	go func() {
		defer close(done)
		if pager != nil {
			pager.DropPages(in.Ino, r.Off, r.End)
		} else if n != nil {
			n.Pages(in.Ino)
		}
		if r == extent.Whole {
			in.Run("", func(*op.Op) { noteDropped(in, m, fills, mappedFills) })
		}
	}()
	return done
}

// LosePages gives up the stores that the kernel's pages of a file may hold, during a reclaim. The write-back of a dirty
// page fails, which reports the loss. The clean pages are dropped too, so a mapping that had no stores goes on without
// an error. LosePages returns the programs that may have made the stores, or nil if no page was dirty.
func (c *Cache) LosePages(o *op.Op, in *inode.Inode) []author.Author {
	m := in.Mapping
	if m == nil {
		return nil
	}
	m.LosePages()
	in.Save()
	c.Drop(in, extent.Whole)
	patience, stop := context.WithTimeout(context.Background(), dropLimit)
	defer stop()
	// A write-back waits for the reclaim. So the drop ends before the reclaim only if it meets no dirty page.
	for drop := c.dropStale(in); m.Waiting() == 0 && patience.Err() == nil; {
		if drop.done.Err() != nil {
			return nil
		}
		changed := in.Changed.Next()
		o.Unlocked(func() {
			select {
			case <-changed:
			case <-drop.done.Done():
			case <-patience.Done():
			}
		})
	}
	return m.Mappers()
}

// WriteBack waits for Drop.
func (c *Cache) WriteBack(o *op.Op, in *inode.Inode, r extent.Range) error {
	return o.Wait(op.ForKernel.On(in.Ino), c.Drop(in, r))
}

// dropBriefly waits for Drop on behalf of a READ or WRITE. Such a request may itself hold the last slot
// for background requests, which the write-back needs, so the wait has a limit.
func (c *Cache) dropBriefly(o *op.Op, in *inode.Inode, r extent.Range) (dropped bool) {
	done := c.Drop(in, r)
	o.Unlocked(func() {
		select {
		case <-done:
			dropped = true
		case <-time.After(dropLimit):
			c.env.Log.Warn().Stringer("ino", in.Ino).Uint64("offset", r.Off).Msg("page invalidation is slow; the request goes on without it")
		case <-c.env.Closed:
		}
	})
	return dropped
}
