package client

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/kernelcache"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/wire"
)

// The calls in this file are for a mount.

// SetNotifier connects the kernel; before it is set there is none.
func (c *Client) SetNotifier(n Notifier) {
	defer c.env.BeginExclusive(nil).End()
	c.mount().Connect(n)
}

// mount returns the kernel's cache, which the first call makes. That needs an exclusive operation.
func (c *Client) mount() *kernelcache.Cache {
	if c.mounted() == nil {
		c.useKernel(kernelcache.New(c.inodes, c.files))
	}
	return c.mounted()
}

// mounted returns the kernel's cache, or nil if there is none yet. A field of this type would link
// the cache into programs that mount nothing.
func (c *Client) mounted() *kernelcache.Cache {
	cache, _ := c.kernel.(*kernelcache.Cache)
	return cache
}

// onMount is on for a call that needs the kernel's cache.
func (c *Client) onMount(k *Caller, f *File) *op.Op {
	o := c.on(k, f)
	if c.mounted() == nil {
		o.SetExclusive(true)
		c.mount()
	}
	return o
}

// Revalidate is what the kernel asks of an open file before a read() through its pages, and for
// lseek(SEEK_END): both go by what it believes when it has the answer. seeks tells which it is.
func (c *Client) Revalidate(k *Caller, f *File, seeks func() bool) (Attr, error) {
	if f.snap != nil {
		return c.Getattr(k, f.Ino())
	}
	o := c.onMount(k, f)
	a, keeps := c.mounted().KeepPages(f.h.Inode)
	keeps = keeps && f.h.Guarded(false) == nil && !f.h.Inode.HasLostLocks()
	if o.End(); keeps {
		return a, nil
	}
	return c.getattr(k, f.Ino(), false, func(o *op.Op, in *inode.Inode) (Attr, error) {
		// A shorter size or a cached page would hide the loss from a read or a seek.
		if err := cmp.Or(f.h.Guarded(false), f.h.LostFor(o)); err != nil {
			return Attr{}, err
		}
		return c.mounted().Revalidate(o, in, f.Direct, seeks)
	})
}

// ReadPage is Read for the kernel's page cache, whatever the handle: a page fault of a direct
// handle's mapping is one too. Paged must follow.
func (c *Client) ReadPage(k *Caller, f *File, off uint64, n int) ([]byte, error) {
	if f.snap != nil {
		return c.Read(k, f, off, n)
	}
	err := c.pacer.AdmitIO(k, true)
	o := c.onMount(k, f)
	defer o.End()
	f.h.Inode.Kernel.Reads.Begin() // Paged follows an error too
	if err != nil {
		return nil, err
	}
	data, err := c.mounted().ReadPages(o, f.h, extent.At(off, n))
	c.pacer.Charge(pace.UserOf(k), pace.Bytes, len(data))
	return data, err
}

// Paged says that the kernel has the answer to a ReadPage.
func (c *Client) Paged(f *File) {
	if f.snap != nil {
		return
	}
	defer c.on(nil, f).End()
	f.h.Inode.Kernel.Reads.End()
}

// KernelSize returns the largest size that the kernel may have for f's inode.
func (c *Client) KernelSize(f *File) uint64 {
	defer c.on(nil, f).End()
	return max(f.h.Inode.Kernel.MaxSize(), f.h.Inode.Attr.Size)
}

// SizeAdopted reports the size that the kernel was seen to have after a Pager's Refresh.
func (c *Client) SizeAdopted(ino wire.Ino, size uint64) {
	c.cached(ino, func(in *inode.Inode) { in.Kernel.Adopted(size, in.StatSize()) })
}

// AccessedIfCached records a read that the kernel may serve without a READ: from its page cache,
// or because it begins at the end of the file. opening: so far the file has only been opened.
func (c *Client) AccessedIfCached(f *File, opening, strict bool) {
	if f.snap != nil {
		return
	}
	defer c.on(nil, f).End()
	if in, empty := f.h.Inode, f.h.Inode.Attr.Size == 0; !opening || empty && !f.Direct || !empty && f.Keep && in.Kernel.Pages() {
		c.atimes.Accessed(in, strict)
	}
}

// AtimeMayMove reports whether a read of f now would be recorded.
func (c *Client) AtimeMayMove(f *File, strict bool) bool {
	defer c.on(nil, f).End()
	return strict || f.h.Inode.Attr.AtimeDue(c.env.Wall()) || !f.h.Inode.Knows(wire.MaskFile)
}

// Late reports whether too much time has passed since at for a timeout computed then (B6).
func (c *Client) Late(at int64) bool { return c.env.Now()-at > c.sessions.KernelLimit()/10 }

// Told ends what began with an answer whose Entry has a TTL: it is written, or was not given
// (ok false). If the process stood still in between, the kernel is told to ask again (B6).
func (c *Client) Told(dir wire.Ino, name string, e *Entry, ok bool) {
	c.cached(dir, func(dir *inode.Inode) { c.mounted().Written(dir, ok && c.Late(e.At()), name) })
}

// Rows is an answer to READDIRPLUS in the making. Done must follow when it is written.
type Rows struct {
	c     *Client
	k     *Caller
	f     *File
	at    int64 // when its first timeout was computed; 0: it has none
	names []string
}

// NewRows begins an answer about f.
func (c *Client) NewRows(k *Caller, f *File) *Rows { return &Rows{c: c, k: k, f: f} }

// Timed: the answer tells the kernel for how long to trust something, so it must be known when it is
// written. At is when the first timeout was computed, for Late.
func (r *Rows) Timed() (at int64, timed bool) { return r.at, r.at != 0 }

// Entry is what is shown with a row: only what the cache has, and a reference of the kernel when it
// does. ok false: the kernel has to look it up itself.
func (r *Rows) Entry(e *DirEntry) (out Entry, ok bool) {
	if e.Cookie <= cookieDotDot {
		return out, false
	}
	o := r.c.on(r.k, r.f)
	defer o.End()
	if r.f.snap != nil {
		return r.c.snaps.Listed(o, r.f.snap, e.Name)
	}
	dir, in := r.f.h.Inode, r.c.inodes.Lock(o, e.Ino)
	if in == nil || in.Cap.ID() == 0 || in.Seen&inode.StatMask != inode.StatMask || !in.Knows(inode.StatMask) {
		return out, false
	}
	r.c.kernel.Reached(dir, in)
	if ino, _ := dir.Entry(e.Name); ino == e.Ino && (!in.Kernel.Pages() || in.AsShown() && !in.Kernel.OldPages()) {
		if out.TTL = r.c.kernel.TrustRow(o, dir, e.Name, in, &r.at); out.TTL > 0 {
			r.names = append(r.names, e.Name)
		}
	}
	in.KernelRef()
	in.Reconsider()
	if out.Ino, out.Attr = in.Ino, in.Show(); !in.Kernel.Known() && in.Kernel.ShownBy() != dir {
		out.Attr.TTL = 0
	}
	return out, true
}

// Done ends an answer with timeouts: it is written, or was not (ok false).
func (r *Rows) Done(ok bool) {
	if r.at != 0 {
		defer r.c.on(nil, r.f).End()
		r.c.mounted().Written(r.f.h.Inode, ok && r.c.Late(r.at), r.names...)
	}
}

// CreatedAttr returns the attributes for the reply that first shows a file to the kernel. They are
// valid only if they have a TTL. The Notifier must then hold Attrs back until the reply is applied.
func (c *Client) CreatedAttr(ino wire.Ino) (a Attr) {
	c.cached(ino, func(in *inode.Inode) {
		if k := &in.Kernel; !k.Known() && k.Lookups() == 1 && !in.Attr.Sparse && c.bugs == nil {
			if k.KnownIf(func() bool { return in.Peek().TTL > 0 }) {
				a = in.Show()
			}
		}
	})
	return a
}

// TrustedIno returns the inode that the kernel has under a name with a timeout, or 0.
func (c *Client) TrustedIno(dir wire.Ino, name string) (ino wire.Ino) {
	c.cached(dir, func(dir *inode.Inode) {
		if dir.Dir != nil {
			ino = dir.Dir.Timeouts.Ino(name)
		}
	})
	return ino
}

// CachedAttr returns the last known attributes of an inode, without a timeout or a request.
func (c *Client) CachedAttr(ino wire.Ino) (a Attr, err error) {
	if InSnapshot(ino) { // only .snap may have changed
		return viewed(c, &Caller{}, ino, c.snaps.CachedAttr)
	}
	err = syscall.ESTALE
	c.cached(ino, func(in *inode.Inode) { a, err = in.ShowOnce(), nil })
	return a, err
}

// CachedEntry is CachedAttr with one more reference of the kernel. It returns ENOENT unless the
// kernel has the inode already, as a directory if and only if isDir.
func (c *Client) CachedEntry(ino wire.Ino, isDir bool) (e Entry, err error) {
	err = syscall.ENOENT
	c.cached(ino, func(in *inode.Inode) {
		if in.Kernel.Lookups() > 0 && in.IsDir() == isDir {
			in.KernelRef()
			e, err = Entry{Ino: ino, Attr: in.ShowOnce()}, nil
		}
	})
	return e, err
}

// CachedXattr returns the last known value of an xattr, and whether it is sure to be current.
func (c *Client) CachedXattr(ino wire.Ino, name string) (value []byte, current bool, err error) {
	err = syscall.ESTALE
	c.cached(ino, func(in *inode.Inode) {
		current = in.Knows(wire.MaskXattr)
		value, err = inode.Xattr(in.Xattrs, name)
	})
	return value, current, err
}

// CachedLinks returns the inode that a name is believed to lead to, or else guess, and its cached
// link count. The count is 0 for a directory and when nothing is known.
func (c *Client) CachedLinks(dir wire.Ino, name string, guess wire.Ino) (ino wire.Ino, links uint32) {
	c.cached(dir, func(dir *inode.Inode) {
		if believed, known := dir.Believes(name); known {
			guess = believed
		}
	})
	c.cached(guess, func(in *inode.Inode) {
		if !in.IsDir() {
			ino, links = guess, in.Attr.Nlink
		}
	})
	return ino, links
}
