package client

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// Lookup finds name in dir.
func (c *Client) Lookup(k *Caller, dir wire.Ino, name string) (Entry, error) {
	switch {
	case len(name) > wire.MaxName:
		return Entry{}, syscall.ENAMETOOLONG
	case dir == c.snaps.Top.Ino && name == "..":
		return c.Lookup(k, dir, ".")
	case snapview.IsSnapDir(dir) && name == "..":
		return c.Lookup(k, snapview.Live(dir), ".")
	case c.snaps.Top.Ino != 0 && !InSnapshot(snapview.Live(dir)) && dir != c.snaps.Top.Ino:
		return Entry{}, syscall.ESTALE // a file handle from outside the mount
	case InSnapshot(dir):
		return viewed(c, k, dir, func(o *op.Op, dir wire.Ino) (Entry, error) { return c.snaps.Lookup(o, dir, name) })
	case name == wire.SnapDirName:
		return lookupSnapDir(c, k, dir)
	case name == "." || name == "..":
		return c.byNumber(k, dir, name)
	case c.bugs != nil:
		return c.bugs.lookup(k, dir, name)
	}
	return c.lookup(k, dir, name)
}

func (c *Client) byNumber(k *Caller, ino wire.Ino, name string) (Entry, error) {
	o := c.env.Begin(k)
	defer o.End()
	return c.names.ByNumber(o, ino, name)
}

func (c *Client) lookup(k *Caller, dir wire.Ino, name string) (Entry, error) {
	return paced(c, k, dir, func(o *op.Op, dir *inode.Inode) (Entry, error) { return c.names.Lookup(o, dir, name) })
}

// Retain adds a reference of the kernel to an inode that has one.
func (c *Client) Retain(ino wire.Ino) {
	if ino = snapview.Live(ino); InSnapshot(ino) {
		c.snaps.Count(ino, 1, 0)
	} else {
		c.cached(ino, (*inode.Inode).KernelRef)
	}
}

// Forget takes back n references of the kernel.
func (c *Client) Forget(ino wire.Ino, n uint64) {
	if ino = snapview.Live(ino); InSnapshot(ino) {
		c.snaps.Count(ino, 0, n)
	} else {
		c.cached(ino, func(in *inode.Inode) { c.trim.Forget(in, n) })
	}
}

// Make describes a new thing for a directory.
type Make struct {
	Mode   uint32 // with type bits
	Umask  uint32
	Rdev   uint32
	Target string // symlink
}

// Mknod makes whatever Mode says: directory, symlink, file without opening it, device.
func (c *Client) Mknod(k *Caller, dir wire.Ino, name string, mk Make) (Entry, error) {
	r := &wire.Request{Op: wire.OpMknod, Ino: dir, Name: name, Mode: mk.Mode, Umask: mk.Umask, Rdev: mk.Rdev}
	switch typ := mk.Mode & syscall.S_IFMT; {
	case len(name) > wire.MaxName || len(mk.Target) > wire.MaxSymlink:
		return Entry{}, syscall.ENAMETOOLONG
	case typ == syscall.S_IFDIR && snapview.IsSnapDir(dir):
		return viewed(c, k, dir, func(o *op.Op, dir wire.Ino) (Entry, error) { return c.snaps.Create(o, dir, name) })
	case typ == syscall.S_IFDIR && name == wire.SnapDirName:
		return Entry{}, syscall.EEXIST
	case typ == syscall.S_IFDIR:
		r.Op = wire.OpMkdir
	case typ == syscall.S_IFLNK:
		r.Op, r.Target = wire.OpSymlink, mk.Target
	}
	return c.make(k, r)
}

func (c *Client) make(k *Caller, r *wire.Request) (Entry, error) {
	return paced(c, k, r.Ino, func(o *op.Op, dir *inode.Inode) (Entry, error) { return c.names.Make(o, dir, r) })
}

// Link gives other one more name.
func (c *Client) Link(k *Caller, other, dir wire.Ino, name string) (Entry, error) {
	if len(name) > wire.MaxName {
		return Entry{}, syscall.ENAMETOOLONG
	}
	if InSnapshot(dir) {
		return Entry{}, syscall.EROFS
	} else if InSnapshot(other) {
		return Entry{}, syscall.EXDEV
	} else if k.Thread {
		if err := c.do(k, other, c.names.CheckLink); err != nil {
			return Entry{}, err
		}
	}
	return c.make(k, &wire.Request{Op: wire.OpLink, Ino: dir, Name: name, Other: other})
}

// Create makes a regular file and opens it; one that exists is opened, unless O_EXCL.
func (c *Client) Create(k *Caller, dir wire.Ino, name string, mode, umask, flags uint32) (e Entry, f *File, err error) {
	return c.create(k, &wire.Request{Op: wire.OpCreate, Ino: dir, Name: name, Mode: mode, Umask: umask, OpenFlags: flags})
}

// Tmpfile makes a file without a name in the file system of dir.
func (c *Client) Tmpfile(k *Caller, dir wire.Ino, mode, umask, flags uint32) (e Entry, f *File, err error) {
	return c.create(k, &wire.Request{Op: wire.OpTmpfile, Ino: dir, Mode: mode, Umask: umask, OpenFlags: flags})
}

func (c *Client) create(k *Caller, r *wire.Request) (e Entry, f *File, err error) {
	if len(r.Name) > wire.MaxName {
		return e, nil, syscall.ENAMETOOLONG
	}
	e, err = paced(c, k, r.Ino, func(o *op.Op, dir *inode.Inode) (Entry, error) {
		e, h, err := c.names.Create(o, dir, *r)
		f = fileOf(h)
		return e, err
	})
	return e, f, err
}

// Unlink removes a name of anything but a directory.
func (c *Client) Unlink(k *Caller, dir wire.Ino, name string) error {
	c.bugs.beforeUnlink(k, dir, name)
	return c.remove(k, &wire.Request{Op: wire.OpUnlink, Ino: dir, Name: name})
}

// Rmdir removes an empty directory.
func (c *Client) Rmdir(k *Caller, dir wire.Ino, name string) error {
	if snapview.IsSnapDir(dir) {
		o := c.env.Begin(k)
		defer o.End()
		return c.snaps.Remove(o, dir, name)
	}
	return notRealEntry(name, c.remove(k, &wire.Request{Op: wire.OpRmdir, Ino: dir, Name: name}))
}

// Rename moves a name; flags are those of wire.
func (c *Client) Rename(k *Caller, dir wire.Ino, name string, ndir wire.Ino, nname string, flags uint32) error {
	if len(nname) > wire.MaxName {
		return syscall.ENAMETOOLONG
	}
	if InSnapshot(dir) != InSnapshot(ndir) && !snapview.IsSnapDir(dir) && !snapview.IsSnapDir(ndir) {
		return syscall.EXDEV // as from a read-only mount; at .snap itself, mv would then take or delete a snapshot
	}
	if err := checkHidingSnapshots(c, k, ndir, nname); err != nil {
		return err
	}
	c.bugs.beforeRename(k, ndir, nname, flags)
	err := c.remove(k, &wire.Request{Op: wire.OpRename, Ino: dir, Name: name, NewDir: ndir, NewName: nname, RenameFlags: flags})
	return notRealEntry(name, err)
}

func (c *Client) remove(k *Caller, r *wire.Request) error {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return err
	}
	return c.do(k, r.Ino, func(o *op.Op, dir *inode.Inode) error {
		newDir, err := c.inodes.Named(o, cmp.Or(r.NewDir, r.Ino))
		if err != nil {
			return err
		}
		defer newDir.Unref()
		if r.Expect != nil { // the caller has checked the permissions
			return c.names.RemoveExpected(o, dir, newDir, r)
		}
		return c.names.Remove(o, dir, newDir, *r)
	})
}

// UnlinkUnused unlinks r unless a client has the file open or has used it; see wire.Unused for the
// errors. EBUSY and EINPROGRESS may pass. An older rank answers ENOSYS. The caller checks
// permissions.
func (c *Client) UnlinkUnused(k *Caller, r *Removal) error {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return err
	}
	return c.do(k, r.Dir, func(o *op.Op, dir *inode.Inode) error { return c.names.UnlinkUnused(o, dir, r) })
}

// Cookies of the first two rows, which no rank knows of.
const cookieDot, cookieDotDot = 1, 2

// DirEntry is a row for the kernel.
type DirEntry struct {
	Name   string
	Ino    wire.Ino
	Mode   uint32 // type bits
	Cookie uint64
}

// Readdir calls emit for rows after cookie, in order, until it returns false, the directory ends, or
// the rank would have to be asked for more: behind the first row nothing is waited for. It is called
// without a lock.
func (c *Client) Readdir(k *Caller, f *File, cookie uint64, emit func(*DirEntry) bool) error {
	e := DirEntry{Name: ".", Ino: f.Ino(), Mode: syscall.S_IFDIR, Cookie: cookieDot}
	if cookie < cookieDot && !emit(&e) {
		return nil
	}
	if e.Name, e.Cookie = "..", cookieDotDot; cookie < cookieDotDot {
		if e.Ino != c.Root() {
			e.Ino = cmp.Or(f.h.Inode.Location().Parent, e.Ino)
		}
		if !emit(&e) {
			return nil
		}
	}
	if cookie <= cookieDotDot {
		cookie = 0
	}
	rows, err := c.rows(k, f, cookie)
	for i := range rows {
		if e = (DirEntry{rows[i].Name, rows[i].Ino, rows[i].Mode, rows[i].Cookie}); !emit(&e) {
			break
		}
	}
	return err
}

func (c *Client) rows(k *Caller, f *File, cookie uint64) ([]wire.DirEntry, error) {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return nil, err
	}
	if c.bugs.has(wrong.ListingKept) {
		if all, ok := c.bugs.listings.get(f.Ino()); ok {
			return dentry.After(all, cookie), nil
		}
	}
	o := c.on(k, f)
	defer o.End()
	if f.snap != nil {
		return c.snaps.Rows(o, f.snap, cookie)
	}
	rows, end, err := c.names.Rows(o, f.h, cookie)
	if c.bugs.has(wrong.ListingKept) && cookie == 0 && end {
		c.bugs.listings.put(f.Ino(), rows)
	}
	return rows, err
}
