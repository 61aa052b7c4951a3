package inode

import (
	"time"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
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
	switch a.Size = in.StatSize(); {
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

// Asking surrounds a request of a write that may own a page. A revoke then does not wait for the page.
func (in *Inode) Asking(ask func() error) error {
	if m := in.Mapping; m != nil {
		m.Asking++
		defer func() { m.Asking-- }()
		if in.Kernel.Draining() {
			in.Changed.Wake()
		}
	}
	return ask()
}

// Mapping is the state of a file that is open for reading and writing, and so may be mapped.
type Mapping struct {
	Inode *Inode
	Bases pagebase.File[*Mapping]
	Epoch pagebase.Epoch // rises when Fb is granted
	IOs   []*PageIO

	Fills, Flushed uint64 // pages were filled so often, and so many of these fills were dropped again
	Written        int    // bytes through the page cache
	WriteBacks     uint64
	LastWrite      uint64 // clock of Bases when the last write through the page cache ended

	// Current bases are evicted without their pages, which then must not outlive Fb.
	Baseless     uint64 // Fills at the last such eviction
	BaselessLife uint64 // of the client then; 0: they have outlived it

	Undrained bool // the revoke in progress takes all file caps, but has had to leave pages
	KeepsData bool // the truncation in progress is not to size 0
	Waiting   int  // write-backs that wait for Fw
	Asking    int  // see Inode.Asking
}

// PageIO is a READ into the page cache, or a change of the file, in progress.
type PageIO struct {
	extent.Range
	Read  bool
	Raced []extent.Range // of overlapping operations of the other kind
}

func (m *Mapping) MayBeDirty() bool  { return m != nil && m.Fills > m.Flushed }
func (m *Mapping) HasBaseless() bool { return m != nil && m.Baseless > m.Flushed }
func (m *Mapping) NoteBaseless()     { m.Baseless, m.BaselessLife = m.Fills, m.Inode.table.Sessions.Life }

// Lost reports whether pages without a base have outlived Fb.
func (m *Mapping) Lost() bool {
	return m.HasBaseless() && m.BaselessLife != m.Inode.table.Sessions.Life
}

// RevokeAwaitsTruncate reports whether a revoke must wait for the pages despite a truncation.
func (m *Mapping) RevokeAwaitsTruncate() bool { return m.HasBaseless() && m.KeepsData }
