package snapview

import (
	"cmp"
	"slices"
	"sync/atomic"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/wire"
)

// Handle is an open file or directory. Its inode serves package fileio.
type Handle struct {
	inode.Handle
	node atomic.Pointer[node] // nil for .snap, and after a takeover until its next use
	page atomic.Pointer[page]
}

// NewHandle returns one that has not looked at its inode yet.
func (v *View) NewHandle(ino wire.Ino) *Handle {
	return &Handle{Handle: inode.Handle{Inode: v.Inodes.Immutable(ino), Life: v.Sessions.Life, Read: true, KeepsPages: true}}
}

// Open opens for reading.
func (v *View) Open(o *op.Op, ino wire.Ino, flags uint32) (h *Handle, err error) {
	if flags&(syscall.O_ACCMODE|syscall.O_TRUNC) != 0 {
		return nil, syscall.EROFS
	}
	h = v.NewHandle(ino)
	if IsSnapDir(ino) {
		h.Inode.Locate(Live(ino), wire.SnapDirName)
		return h, nil
	}
	n, err := v.attach(o, h)
	if err == nil && n.guessed() {
		v.Release(o, h)
		return nil, syscall.EIO
	}
	return h, err
}

// guessed reports whether the rank hides the layout of a file, because a repair has guessed it.
func (n *node) guessed() bool {
	st := n.stat()
	return st.Attr.Mode&syscall.S_IFMT == syscall.S_IFREG && st.FileLayout().ObjectSize == 0 && !n.entry.Load().Denied
}

// origins lists where the file's objects are.
func (n *node) origins() []wire.Origin {
	st := n.stat()
	list := append([]wire.Origin{{Ino: st.Ino, Snap: n.snap.id, Size: st.Attr.Size, Ticket: st.Ticket}}, st.Origins...)
	return slices.DeleteFunc(list, func(o wire.Origin) bool { return o.Size == 0 })
}

// attach returns the node of a handle, and locks its inode.
func (v *View) attach(o *op.Op, h *Handle) (*node, error) {
	in := h.Inode
	in.Lock(o)
	n, err := v.node(o, in.Ino)
	if err != nil || n.entry.Load().Denied {
		return nil, cmp.Or(err, error(syscall.EACCES))
	}
	if st := n.stat(); h.node.CompareAndSwap(nil, n) {
		var version uint64
		if n.id == number(n.snap.id, st.Ino) { // the disk cache relies on the two to name one file for ever
			version = uint64(n.snap.id)
		}
		in.Describe(st, version)
		in.Locate(n.parent, n.name)
		v.mu.Lock()
		defer v.mu.Unlock()
		if n.opens++; n.opens == 1 && in.IsFile() {
			v.Inodes.Snapshots.SetOrigins(n.id, in.Layout, n.origins())
		}
	}
	return n, nil
}

// Release closes a handle.
func (v *View) Release(o *op.Op, h *Handle) {
	h.Inode.Lock(o)
	h.Inode.Use.CloseAll()
	v.Files.DropCached(h.Inode)
	h.Close()
	if n := h.node.Swap(nil); n != nil {
		v.mu.Lock()
		if n.opens--; n.opens == 0 {
			v.Inodes.Snapshots.Forget(n.id)
		}
		v.mu.Unlock()
		v.Count(n.id, 0, 0)
	}
}

// Use runs a call of package fileio that reads the file.
func Use[T any](v *View, o *op.Op, h *Handle, read func() (T, error)) (none T, _ error) {
	n, err := v.attach(o, h)
	if err != nil {
		return none, err
	}
	result, err := read()
	if err = cmp.Or(v.check(o, n.snap), err); err != nil {
		return none, err
	}
	return result, nil
}

func (v *View) countBlocks(o *op.Op, n *node) (uint64, error) {
	if n.blocks.Load() == 0 {
		h := v.NewHandle(n.id)
		defer v.Release(o, h)
		bytes, err := Use(v, o, h, func() (uint64, error) { return v.Files.StoredBytes(o, h.Inode) })
		if err != nil {
			return 0, err
		}
		n.blocks.Store(bytes/512 + 1)
	}
	return n.blocks.Load() - 1, nil
}

// Clone gives an empty file the data and the times of one in a snapshot. It reports false if the data must
// be copied instead.
func (v *View) Clone(o *op.Op, from wire.Ino, to *inode.Inode) (bool, error) {
	n, err := v.node(o, from)
	if err != nil {
		return false, err
	}
	if n.guessed() {
		return false, syscall.EIO
	}
	st, origins := n.stat(), n.origins()
	if len(st.InlineData) > 0 || len(origins) == 0 || len(origins) > wire.MaxOrigins || st.FileLayout().ObjectSize > wire.MaxCloneObject {
		return false, nil
	}
	r := &wire.Request{Op: wire.OpClone, Ino: to.Ino, Origins: origins, Layout: new(st.FileLayout()), Set: wire.SetAtime | wire.SetMtime,
		Attr: wire.SetAttr{Size: st.Attr.Size, Atime: st.Attr.Atime, Mtime: st.Attr.Mtime}}
	if st.Attr.Sparse {
		r.Set |= wire.SetSparse
	}
	var charge quota.Charge
	defer v.Files.Quotas.End(&charge)
	for !v.Files.Quotas.Covers(&charge, to, st.Attr.Size) {
		if err := v.Files.Quotas.Grow(o, &charge, to, st.Attr.Size); err != nil {
			return false, err
		}
	}
	if c := &to.Cap; c.ID() != 0 && !c.Revoking() && to.At.IsOpen() && !o.Thread && !to.Use.Opens().Any() && !to.Unflushed() {
		v.Files.Caps.GiveUp(to, caps.FileMask) // which saves a revoke
		r.Release = []wire.CapUpdate{*v.Files.Caps.NewUpdate(to)}
	}
	if err := v.Requests.Run(o, r); err != nil {
		return false, err
	}
	return true, v.check(o, n.snap) // if it still exists, its deletion will see the hold
}
