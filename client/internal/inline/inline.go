// Package inline caches the data of small files that keep it in their inodes (docs/internals/data.md).
// Such data never changes, so a copy is good while the latest cap says that the file is inline.
package inline

import (
	"sync/atomic"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capability"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/lock"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// maxBytes limits the data besides that of files in use.
const maxBytes = 32 << 20

// Cache bounds the data of all inodes.
type Cache struct {
	Inodes *inode.Table
	Caps   *capability.Manager

	bytes atomic.Int64
	mu    lock.Leaf
	queue []wire.Ino // oldest first; some have no data any more
}

// Apply takes what a message says, and removes the bits that must not be used (I4). The rank learns
// of that from the next update, and grants them again when they are wanted.
func (c *Cache) Apply(in *inode.Inode, st *wire.InodeStat) {
	m, x := st.Cap, &in.Inline
	if !m.Pending.Has(caps.FileWr | caps.FileBuffer) {
		x.Forbid() // others may write
	}
	x.Apply(m.Inline, st.TruncSeq != 0)
	if !x.Active() {
		c.Drop(in)
		return
	}
	if x.Data() == nil && len(st.InlineData) > 0 {
		c.Put(in, st.InlineData)
	}
	if m.Pending &^= capstate.WriteBits; x.Data() == nil || !m.Pending.Has(caps.FileCache) {
		m.Pending &^= caps.FileRd | caps.FileCache
	}
}

// Put caches a file's data, and evicts that of a few others if the cache is full.
func (c *Cache) Put(in *inode.Inode, data []byte) {
	in.Inline.Cache(data)
	c.bytes.Add(int64(len(data)))
	for range 8 {
		ino, full := c.next()
		if ino == 0 {
			break
		}
		old := c.Inodes.Get(ino)
		cached := old != nil
		if cached && old != in {
			old.Try(func() { cached = c.evict(old, full) })
		}
		if cached {
			c.push(ino)
		}
	}
	c.push(in.Ino)
}

func (c *Cache) push(ino wire.Ino) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, ino)
}

// next takes the oldest number if there is too much data, or too many numbers without any.
func (c *Cache) next() (ino wire.Ino, full bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if full = c.bytes.Load() > maxBytes; len(c.queue) > 0 && (full || len(c.queue) > 2*c.Inodes.Len()) {
		ino, c.queue = c.queue[0], c.queue[1:]
	}
	return ino, full
}

func (c *Cache) evict(in *inode.Inode, full bool) (kept bool) {
	if full && in.Inline.Data() != nil && !in.Referenced() && !in.Inline.Sending() && !in.Cap.Revoking() {
		c.Caps.Distrust(in, caps.FileCache)
		c.Caps.GiveUp(in, caps.FileRd|caps.FileCache)
		c.Drop(in)
	}
	return in.Inline.Data() != nil
}

// Drop forgets a file's data.
func (c *Cache) Drop(in *inode.Inode) {
	if n := in.Inline.Uncache(); n > 0 {
		c.bytes.Add(-int64(n))
	}
}

// Read serves a read. ok is false if the file is not inline, or no longer.
func (c *Cache) Read(o *op.Op, h *inode.Handle, r extent.Range) (data []byte, ok bool, err error) {
	in := h.Inode
	if in.Inline.Active() && (in.Inline.Data() == nil || !in.Kernel.Draining()) { // a revoke must not wait for the read
		err = c.Caps.Need(o, in, h, caps.FileRd)
	}
	if err != nil || !in.Inline.Active() {
		return nil, false, err
	}
	end := min(r.End, uint64(len(in.Inline.Data())))
	return in.Inline.Data()[min(r.Off, end):end:end], true, nil
}
