package client

import (
	"errors"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// Loads and stores through a mapping, and the file position of an append, send no request that
// could be used to catch up with other hosts. File locks do it for them. A lock often guards other
// files than its own, so it acts on all open files of the mount that are shared with other hosts.

// noteShared is called when an open file may have come to need that.
func (c *Client) noteShared(in *Inode) {
	in.save()
	if c.pages.pager == nil || in.opens.app == 0 && (in.opens.rd == 0 || !in.pages && !in.mapping.mayBeDirty()) {
		return
	}
	if c.pages.shared == nil {
		c.pages.shared = map[*Inode]struct{}{}
	}
	c.pages.shared[in] = struct{}{}
}

func (in *Inode) hasStalePages() bool {
	return in.opens.rd > 0 && (in.oldPages || in.teaching.begun > in.teaching.ended)
}

// hidesStores: under Fb a revoke writes the pages back before another host looks.
func (in *Inode) hidesStores() bool {
	return in.mapping.mayBeDirty() && !in.cap.pending.Has(caps.FileBuffer) || in.late != (wire.Time{})
}

func (in *Inode) hasStaleSize() bool {
	return in.behind || in.kernelSizeTooLarge() || in.c.mayAttr(in, wire.MaskFile) == NoRight
}

// eachShared runs fn, which may drop the lock, on the files that are shared.
func (c *Client) eachShared(fn func(*Inode) error) (err error) {
	if len(c.pages.shared) == 0 {
		return nil
	}
	for _, in := range slices.Collect(maps.Keys(c.pages.shared)) {
		if !in.hasStalePages() && !in.hidesStores() && (in.opens.app == 0 || !in.hasStaleSize()) {
			delete(c.pages.shared, in)
			continue
		}
		c.ref(in)
		err = errors.Join(err, fn(in))
		c.unref(in)
	}
	return err
}

// AfterLock makes mappings and the ends of appended files current. It follows a granted lock on f.
func (c *Client) AfterLock(k *Caller, f *File) error {
	c.mu.Lock()
	defer c.unlockFlush()
	return c.eachShared(func(in *Inode) error {
		var err error
		if (in.opens.app > 0 || in == f.in) && in.hasStaleSize() {
			err = c.refreshSize(k, in)
		}
		if in.hasStalePages() {
			err = errors.Join(err, c.flushPages(k, in))
		}
		return err
	})
}

// BeforeUnlock makes lazy writes and stores to mappings visible to other hosts before an unlock.
func (c *Client) BeforeUnlock(k *Caller) error {
	c.mu.Lock()
	defer c.unlockFlush()
	if err := c.storeLazyWrites(k); err != nil {
		return err
	}
	return c.eachShared(func(in *Inode) error {
		if !in.hidesStores() {
			return nil
		}
		if err := c.flushPages(k, in); err != nil {
			return err
		}
		return c.announcePages(k, in)
	})
}

func (c *Client) flushPages(k *Caller, in *Inode) error {
	k.why = reason{kind: waitKernel, ino: in.ino}
	return c.await(k, c.dropPages(in, wholeFile))
}

// syncMapping drops, at an msync, the pages that other hosts can outdate without notice. A later store
// that equals such a page would not be seen as a change.
func (c *Client) syncMapping(k *Caller, in *Inode) error {
	if !in.mapping.mayBeDirty() || !in.hasStalePages() || in.mapping.writeBacks == 0 {
		return nil
	}
	return c.flushPages(k, in)
}

// announcePages makes other hosts drop their pages after a write-back without Fw.
func (c *Client) announcePages(k *Caller, in *Inode) error {
	if in.late == (wire.Time{}) {
		return nil
	}
	return c.need(k, in, nil, caps.FileWr, false)
}

// refreshSize gives the kernel the true size of a file.
func (c *Client) refreshSize(k *Caller, in *Inode) error {
	if c.mayAttr(in, wire.MaskFile) == NoRight {
		if err := c.fetch(k, in, wire.MaskFile); err != nil {
			return err
		}
	}
	if err := c.shrinkKernelSize(k, in); err != nil {
		return err
	}
	if !in.behind {
		return nil
	}
	return c.teach(k, in)
}

// appended follows an append for which the kernel had the old end of the file. That one left a wrong
// file position (P4), but the next does not.
func (c *Client) appended(in *Inode, kernelEnd uint64) {
	in.most = max(in.most, kernelEnd, in.attr.Size)
	if n, size := c.notifier, in.attr.Size; c.pages.pager != nil && size > kernelEnd {
		c.unlockFlush()
		n.Size(in.ino, size)
		c.mu.Lock()
	}
}

// HoldsWriteLock reports whether this mount has an exclusive lock on f's inode.
func (c *Client) HoldsWriteLock(f *File) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.ContainsFunc(f.in.locks, func(l wire.FileLock) bool { return l.Type == wire.LockWrite })
}
