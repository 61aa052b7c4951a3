package client

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/wire"
)

// File is an open file or directory.
type File struct {
	Direct bool // the kernel goes around its page cache
	Keep   bool // the kernel's pages may stay over this open

	h    *inode.Handle
	snap *snapview.Handle // if it is in a snapshot
}

func fileOf(h *inode.Handle) *File {
	if h == nil {
		return nil
	}
	return &File{Direct: h.Direct, Keep: h.KeepsPages, h: h}
}

// Ino is the file's inode number.
func (f *File) Ino() wire.Ino { return f.h.Inode.Ino }

// Open opens by number. A client that holds what the mode needs asks nobody.
func (c *Client) Open(k *Caller, ino wire.Ino, flags uint32, killPriv bool) (*File, error) {
	if InSnapshot(ino) {
		h, err := viewed(c, k, ino, func(o *op.Op, ino wire.Ino) (*snapview.Handle, error) { return c.snaps.Open(o, ino, flags) })
		if err != nil {
			return nil, err
		}
		return snapshotFile(h), nil
	}
	return paced(c, k, ino, func(o *op.Op, in *inode.Inode) (*File, error) {
		first, prefetched := in.NeverOpened(), in.Prefetched()
		h, err := c.files.Open(o, in, flags, killPriv)
		if err == nil && first && in.IsFile() && !h.Write && flags&syscall.O_DIRECT == 0 {
			c.walk.Opened(o, in, !prefetched)
		}
		if err == nil && flags&syscall.O_DIRECT != 0 && in.IsFile() && c.kernel.Policy() != CacheMappable {
			h.ChooseCaching(true, h.KeepsPages)
		}
		return fileOf(h), err
	})
}

// Release closes f. Nothing is waited for: close promises no more than write did.
func (c *Client) Release(f *File) {
	o := c.on(nil, f)
	defer o.End()
	if f.snap != nil {
		c.snaps.Release(o, f.snap)
	} else {
		c.files.Release(f.h)
	}
}

// BeforeClose stores the lazy writes to f's file. CloseError then reports their failure. If the close may
// end a lost lock, the kernel also writes back what its holder has stored through mappings, and that holder gets ErrLost.
func (c *Client) BeforeClose(k *Caller, f *File) error {
	o := c.on(k, f)
	defer o.End()
	if err := c.files.BeforeClose(o, f.h); err != nil || !f.h.Inode.Holders.AnyLost() {
		return err
	}
	var lost error
	if f.h.Lost() == nil { // or else CloseError reports it
		lost = f.h.LostFor(o)
	}
	o.Unlock(0)
	return cmp.Or(c.kernel.WriteBackMappings(o), lost)
}

// CloseError is what close(2) reports: that something is lost which was written while f was open for
// writing, or that a session was lost with locks, and then all of f fails until it is closed (4.13).
// It waits for nothing: close promises no more than write did.
func (c *Client) CloseError(f *File) error { return c.CloseErrorFor(&Caller{}, f) }

// CloseErrorFor is CloseError for one of the processes that have a descriptor of f.
func (c *Client) CloseErrorFor(k *Caller, f *File) error {
	o := c.on(&Caller{UID: k.UID, PID: k.PID, Thread: k.Thread, Op: "FLUSH", Ino: f.Ino()}, f)
	defer o.End()
	if err := f.h.Inode.AwaitTruncate(o); err != nil {
		return err
	}
	f.h.ClosedBy(o)
	return f.h.CloseError(o)
}

// Read reads n bytes at off for a read() that bypasses the kernel's pages. Without a Pager, it reads
// for the page cache if the handle is not direct.
func (c *Client) Read(k *Caller, f *File, off uint64, n int) (data []byte, _ error) {
	if err := c.pacer.AdmitIO(k, !f.Direct); err != nil {
		return nil, err
	}
	defer func() { c.pacer.Charge(pace.UserOf(k), pace.Bytes, len(data)) }()
	o := c.on(k, f)
	defer o.End()
	if f.snap != nil {
		return reading(c, o, f, func() ([]byte, error) { return c.files.Read(o, f.h, extent.At(off, n), c.kernel.Mounted()) })
	}
	return c.kernel.Read(o, f.h, extent.At(off, n), f.Direct)
}

// ReadInto is Read into the caller's buffer, which saves an allocation. It returns the count.
func (c *Client) ReadInto(k *Caller, f *File, buf []byte, off uint64) (int, error) {
	borrower := *k
	borrower.Loan = &Loan{}
	defer borrower.Loan.Return()
	data, err := c.Read(&borrower, f, off, len(buf))
	return copy(buf, data), err
}

// OnDisk tells how much of n bytes at off the disk cache has. Without a disk cache it returns ENODATA.
func (c *Client) OnDisk(k *Caller, f *File, off uint64, n int) (DiskShare, error) {
	o := c.on(k, f)
	defer o.End()
	return reading(c, o, f, func() (DiskShare, error) { return c.files.OnDisk(o, f.h, extent.At(off, n)) })
}

// Write writes data at off, or at the true end: under Fb into the buffer, else to every in-sync
// replica before it returns. What it changes of size and mtime is dirty until flushed.
func (c *Client) Write(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) (int, error) {
	if len(data) == 0 {
		return 0, nil
	} else if f.snap != nil {
		return 0, syscall.EBADF
	} else if c.bugs != nil {
		return c.bugs.write(k, f, data, off, fl)
	}
	return c.write(k, f, data, off, fl)
}

func (c *Client) write(k *Caller, f *File, data []byte, off uint64, fl WriteFlags) (int, error) {
	var err error
	if !fl.FromMmap { // a revoke may wait for write-back
		err = c.pacer.AdmitIO(k, fl.Cached)
	}
	o := c.on(k, f)
	defer o.End()
	if err == nil {
		c.pacer.Charge(pace.UserOf(k), pace.Bytes, len(data))
		err = c.files.Write(o, f.h, data, off, fl)
	}
	if err == nil {
		return len(data), nil
	}
	if fl.Cached {
		c.kernel.WriteFailed(o, f.h.Inode, extent.At(off, len(data)))
	}
	return 0, err
}

// Fsync makes f's data and metadata durable. If the client then dies, the file's times may move on to
// when a rank notices that.
func (c *Client) Fsync(k *Caller, f *File) error { return c.fsync(k, f, false) }

// Fdatasync is Fsync without the times.
func (c *Client) Fdatasync(k *Caller, f *File) error { return c.fsync(k, f, true) }

func (c *Client) fsync(k *Caller, f *File, dataOnly bool) error {
	if f.snap != nil {
		return nil
	}
	o := c.on(k, f)
	defer o.End()
	if err := c.kernel.BeforeFsync(o, f.h.Inode); err != nil {
		return err
	}
	return c.files.Fsync(o, f.h, dataOnly)
}

// LazyIO makes one open file lazy, like CEPH_IOC_LAZYIO.
func (c *Client) LazyIO(f *File) error {
	defer c.on(nil, f).End()
	if !f.h.Inode.IsFile() || f.snap != nil {
		return syscall.EINVAL
	}
	c.files.SetLazy(f.h)
	return nil
}

// Modes of Fallocate, as the kernel has them.
const (
	FallocKeepSize = 1
	FallocPunch    = 2
	FallocZero     = 16
)

// Fallocate makes room, punches holes or zeroes. Space itself is not reserved.
func (c *Client) Fallocate(k *Caller, f *File, off, n uint64, mode uint32) error {
	if zero := mode &^ FallocKeepSize; zero != 0 && zero != FallocZero && mode != FallocPunch|FallocKeepSize {
		return syscall.EOPNOTSUPP
	} else if f.snap != nil {
		return syscall.EBADF
	}
	o := c.on(k, f)
	defer o.End()
	return c.files.Fallocate(o, f.h, extent.Between(off, off+n), mode&FallocKeepSize == 0, mode&^FallocKeepSize != 0)
}

// Lseek finds the first data, or the first hole, at or behind off. The end of the file counts
// as a hole.
func (c *Client) Lseek(k *Caller, f *File, off uint64, hole bool) (uint64, error) {
	o := c.on(k, f)
	defer o.End()
	return reading(c, o, f, func() (uint64, error) { return c.files.Seek(o, f.h, off, hole) })
}

// CopyRange copies n bytes from one file into another, or to another place of the same one,
// and says how many it did: fewer at the end of the first. The bytes do not pass the kernel,
// and what is a hole in the first is one in the second.
func (c *Client) CopyRange(k *Caller, from *File, fromOff uint64, to *File, toOff, n uint64) (copied uint64, _ error) {
	if c.pacer.Limits(pace.UserOf(k), pace.Bytes) {
		if err := c.pacer.Admit(k, pace.Bytes); err != nil {
			return 0, err
		}
		n = min(n, maxPacedCopy)
		defer func() { c.pacer.Charge(pace.UserOf(k), pace.Bytes, 2*int(copied)) }() // read and written
	}
	o := c.env.Begin(k)
	defer o.End()
	return reading(c, o, from, func() (uint64, error) { return c.files.Copy(o, from.h, fromOff, to.h, toOff, n) })
}
