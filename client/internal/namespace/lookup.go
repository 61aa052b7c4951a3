// Package namespace serves the calls on names, attributes and listings: from the cache where that may
// answer, and otherwise with a request.
package namespace

import (
	"cmp"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/atime"
	"github.com/capstan-fs/capstan/client/internal/delegation"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/prefetch"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/writeback"
	"github.com/capstan-fs/capstan/wire"
)

// Kernel is the kernel's cache of names and attributes.
type Kernel interface {
	// Trust gives e a timeout if the kernel may trust its name. in is nil for an absent one.
	Trust(o *op.Op, dir *inode.Inode, name string, in *inode.Inode, e *inode.Entry)
	// Reached notes that the kernel is shown in as an entry of dir.
	Reached(dir, in *inode.Inode)
	// Expire makes the kernel forget names, or waits until their timeouts have ended.
	Expire(o *op.Op, dir *inode.Inode, pass func(name string) bool)
	VoidAttrs(o *op.Op, in *inode.Inode)
	// WriteBackStores waits until the client has the stores to the mappings of a file.
	WriteBackStores(o *op.Op, in *inode.Inode) error
}

// Namespace is that of one client.
type Namespace struct {
	Env      *op.Env
	Sessions *session.Set
	Inodes   *inode.Table
	Requests *request.Sender
	Changes  *delegation.Manager
	Files    *fileio.Files
	Data     *writeback.Writer
	Walk     *prefetch.Walker
	Quotas   *quota.Quotas
	Permit   *permission.Checker
	Atimes   *atime.Times
	Kernel   Kernel
}

// Lookup finds a name in dir.
func (n *Namespace) Lookup(o *op.Op, dir *inode.Inode, name string) (e inode.Entry, err error) {
	// An inode of another rank may be removed between the reply for the name and that rank's.
	for range 16 {
		if e, err = n.lookup(o, dir, name); err != syscall.ESTALE {
			break
		}
	}
	return e, err
}

// Find returns the inode of a name, locked and referenced, without giving the kernel a reference.
func (n *Namespace) Find(o *op.Op, dir *inode.Inode, name string) (*inode.Inode, error) {
	dir.AsDir().UsedAt = n.Env.Now()
	in, found := n.cached(o, dir, name)
	if !found && n.Walk.Missed(o, dir) {
		in, found = n.cached(o, dir, name)
	}
	if found {
		n.Walk.Found(dir)
	} else {
		cl, err := n.Requests.Do(o, &wire.Request{Op: wire.OpLookup, Ino: dir.Ino, Name: name, Flags: n.Walk.Flag(dir)})
		defer cl.Release()
		if err != nil || cl.Target == nil {
			return nil, cmp.Or(err, error(syscall.EIO))
		}
		in = cl.Target
	}
	if in == nil {
		return nil, syscall.ENOENT
	}
	in.Ref()
	return in, nil
}

func (n *Namespace) lookup(o *op.Op, dir *inode.Inode, name string) (e inode.Entry, err error) {
	in, err := n.Find(o, dir, name)
	if err == syscall.ENOENT {
		if ino, known := dir.Entry(name); known && ino == 0 {
			n.Kernel.Trust(o, dir, name, nil, &e)
		}
	}
	if err != nil {
		return e, err
	}
	defer in.Unref()
	dir.AsDir().Timeouts.Rebind(name, in.Ino)
	if err := n.Permit.Lookup(o, in); err != nil {
		return e, err
	}
	size, mtime := in.Kernel.ShownSize(), in.Kernel.ShownMtime()
	e, err = n.Entry(o, in)
	n.Kernel.Reached(dir, in)
	// With other attributes than it was shown last, the kernel would wait for its pages to go before it
	// applies the timeout. And a wait for attributes may have changed what the name leads to.
	steady := !in.Kernel.Pages() || size == in.Attr.Size && mtime == in.Attr.Mtime && !in.Kernel.OldPages()
	if ino, _ := dir.Entry(name); err == nil && ino == in.Ino && steady && in.Cap.Issued().Has(caps.AuthShared) {
		n.Kernel.Trust(o, dir, name, in, &e)
	}
	return e, err
}

// cached returns what a name leads to, or nil for an absent one, if the rank need not be asked.
func (n *Namespace) cached(o *op.Op, dir *inode.Inode, name string) (in *inode.Inode, found bool) {
	if dir.MayHaveChanged(name) {
		return nil, false
	}
	in, ino, known := n.Inodes.LockEntry(o, dir, name)
	if known && (ino == 0 || in != nil && in.Cap.ID() != 0) {
		return in, true
	}
	in = n.Walk.Dormant.Wake(o, dir, name)
	return in, in != nil
}

// Entry gives the kernel a reference to in. Attributes that were never known are asked for, since a
// size of 0 would cut the kernel's pages.
func (n *Namespace) Entry(o *op.Op, in *inode.Inode) (inode.Entry, error) {
	in.Ref()
	defer in.Unref()
	if in.Seen&inode.StatMask != inode.StatMask {
		if err := n.Walk.Stat(o, in, inode.StatMask); err != nil {
			return inode.Entry{}, err
		}
	}
	in.KernelRef()
	return inode.Entry{Ino: in.Ino, Attr: in.Show()}, nil
}

// ByNumber answers a lookup of "." or "..", which the kernel sends for a file handle whose inode it no
// longer knows. The inode need not be cached: the rank finds it by number, or says ESTALE.
func (n *Namespace) ByNumber(o *op.Op, ino wire.Ino, name string) (inode.Entry, error) {
	r := &wire.Request{Op: wire.OpLookup, Ino: ino, Name: name}
	if root := n.Inodes.Root; root.Ino != wire.RootIno {
		r.Other = root.Ino
		if ino == root.Ino {
			root.Lock(o)
			return n.Entry(o, root) // nothing is above the root of a mount
		}
	}
	cl, err := n.Requests.Do(o, r)
	defer cl.Release()
	if err != nil || cl.Target == nil {
		return inode.Entry{}, cmp.Or(err, error(syscall.EIO))
	}
	return n.Entry(o, cl.Target)
}

// Rows returns some rows after a cookie, which is 0 at the start. end: nothing follows them.
func (n *Namespace) Rows(o *op.Op, h *inode.Handle, cookie uint64) (rows []wire.DirEntry, end bool, err error) {
	dir := h.Inode
	if cookie == 0 {
		dir.Relist(o)
	}
	if err := n.Walk.AwaitListing(o, dir); err != nil {
		return nil, false, err
	}
	dir.Dir.UsedAt = n.Env.Now()
	if cookie == 0 {
		n.Walk.Listing(o, dir)
	}
	if rows, end, err = n.rows(o, h, cookie); end && !h.Listed {
		h.Listed = true
		n.Walk.Listed(o, dir)
	}
	return rows, end, err
}

func (n *Namespace) rows(o *op.Op, h *inode.Handle, cookie uint64) (rows []wire.DirEntry, end bool, err error) {
	dir := h.Inode
	if all := dir.Listing(); all != nil {
		return dentry.After(all, cookie), true, nil
	}
	rows, end, cookie = h.Cursor.Seek(cookie)
	if len(rows) > 0 || end {
		return rows, end, nil
	}
	page, err := n.readPage(o, dir, cookie)
	if err != nil {
		return nil, false, err
	}
	if all, complete := h.Cursor.Add(page, dir.Age()); complete {
		dir.Dir.Names.LearnAll(all)
	}
	return page.Rows, page.End || len(page.Rows) == 0, nil
}

// readPage asks for the rows after a cookie. It passes by the parts at other ranks that have none.
func (n *Namespace) readPage(o *op.Op, dir *inode.Inode, after uint64) (p dentry.Page, err error) {
	p.From = after
	for first := true; ; first = false {
		cl, err := n.Requests.Do(o, &wire.Request{Op: wire.OpReaddir, Ino: dir.Ino, Cookie: after, Max: dentry.PageRows,
			Flags: n.Walk.Flag(dir)})
		cl.Release()
		if err != nil {
			return p, err
		}
		if first {
			p.Age = cl.Age
		} else if p.Age != cl.Age {
			p.Age = dentry.Age{} // a name may have come to a part that was passed
		}
		partEnd := cl.Req.PartEnd // as it was asked for: what is known of the part may be newer by now
		p.Rows = cl.Reply.Entries
		if partEnd == 0 || !cl.Reply.End || partEnd > wire.MaxCookie {
			p.End = cl.Reply.End
			return p, nil
		}
		after = partEnd - 1
		if len(p.Rows) > 0 {
			p.On = after
			return p, nil
		}
	}
}
