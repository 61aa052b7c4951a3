package inode

import (
	"time"

	"github.com/capstan-fs/capstan/wire"
)

// Attr is what the kernel is shown of an inode, and for how long it may keep it.
type Attr struct {
	wire.Attr
	Ino    wire.Ino
	Blocks uint64 // of 512 bytes
	TTL    time.Duration
}

// Entry is what a name operation tells the kernel, which then has one more reference to Ino. TTL is
// how long it may trust the name, or with ENOENT its absence; Client.Told must follow if it is set.
type Entry struct {
	Ino  wire.Ino
	Attr Attr
	TTL  time.Duration
	at   int64
}

// At is when TTL was computed, for Client.Late.
func (e *Entry) At() int64 { return e.at }

// Trust sets the timeout of an entry.
func Trust(e *Entry, ttl, now int64) { e.TTL, e.at = time.Duration(ttl), now }

// Peek returns the cached attributes for a reply from which the kernel learns nothing.
func (in *Inode) Peek() Attr {
	a, exact := Attr{Attr: in.Attr, Ino: in.Ino}, true
	a.Size = in.StatSize()
	switch {
	case in.IsDir():
		a.Blocks = 8
	case in.IsFile():
		if in.Attr.Sparse {
			a.Blocks, exact = in.BlockCount()
		}
		if !in.Attr.Sparse || !exact {
			a.Blocks = (a.Size + 511) / 512
		}
	}
	if exact {
		a.TTL = in.attrTimeout()
	}
	return a
}

// Show returns the cached attributes for a reply.
func (in *Inode) Show() Attr {
	in.Kernel.Show(in.StatSize(), in.Attr.Mtime)
	return in.Peek()
}

// ShowOnce is Show without a timeout.
func (in *Inode) ShowOnce() Attr {
	a := in.Show()
	a.TTL = 0
	return a
}

// AsShown reports whether size and mtime are those of the last reply.
func (in *Inode) AsShown() bool {
	return in.Kernel.ShownSize() == in.Attr.Size && in.Kernel.ShownMtime() == in.Attr.Mtime
}

// KernelRef counts a reference that the kernel gets with a reply.
func (in *Inode) KernelRef() {
	in.Kernel.Ref()
	in.Save()
}

// KernelTrustsAttrs reports whether their timeout is running.
func (in *Inode) KernelTrustsAttrs() bool { return in.Kernel.AttrsUntil() > in.table.Env.Now() }

// HasStalePages reports whether an open file may read outdated pages.
func (in *Inode) HasStalePages() bool {
	return in.Use.Opens().Read > 0 && (in.Kernel.OldPages() || in.Kernel.Syncing())
}

// MayHaveDirtyHoles reports whether a mapping may have filled a hole.
func (in *Inode) MayHaveDirtyHoles() bool {
	return in.Use.Opens().ReadWrite > 0 && in.Kernel.Holes.Unflushed()
}
