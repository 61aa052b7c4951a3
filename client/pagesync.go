package client

import (
	"cmp"
	"context"
	"errors"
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

// sharedFiles returns the files that a lock or an unlock may have to act on.
func (c *Client) sharedFiles() (files []*Inode) {
	for in := range c.pages.shared {
		if in.hasStalePages() || in.hidesStores() || in.opens.app > 0 && in.hasStaleSize() {
			files = append(files, in)
		} else {
			delete(c.pages.shared, in)
		}
	}
	return files
}

// AfterLock makes mappings and the ends of appended files current, all at once. It follows a granted
// lock on f.
func (c *Client) AfterLock(k *Caller, f *File) (err error) {
	c.mu.Lock()
	defer c.unlockFlush()
	files := c.sharedFiles()
	if len(files) == 0 {
		return nil
	}
	if in := f.in; in.opens.app == 0 && in.hasStaleSize() && slices.Contains(files, in) {
		err = c.refreshSize(k, in)
	}
	ends, drops := map[*Inode]*endRefresh{}, map[*Inode]*staleDrop{}
	for _, in := range files {
		if in.opens.app > 0 && (in.hasStaleSize() || c.pages.ends[in] != nil) {
			ends[in] = c.refreshEnd(in)
		}
		if in.hasStalePages() {
			drops[in] = c.dropStalePages(in)
		}
	}
	return errors.Join(err, c.awaitEnds(k, ends), c.awaitDrops(k, drops))
}

// staleDrop is the invalidation of a file's pages for a lock. It leaves out those whose READ waits for
// another host: they stay locked for as long, and will be newer than the lock.
type staleDrop struct {
	except []byteRange
	done   context.Context
}

func (c *Client) dropStalePages(in *Inode) *staleDrop {
	except := slices.Clone(in.paging.blocked)
	var parts []<-chan struct{}
	rest := wholeFile
	for _, r := range slices.SortedFunc(slices.Values(except), func(a, b byteRange) int { return cmp.Compare(a.off, b.off) }) {
		if rest.off < r.off {
			parts = append(parts, c.dropPages(in, byteRange{rest.off, r.off}))
		}
		rest.off = max(rest.off, r.end)
	}
	parts = append(parts, c.dropPages(in, rest))
	done, finish := context.WithCancel(context.Background())
	go func() {
		defer finish()
		for _, part := range parts {
			<-part
		}
	}()
	return &staleDrop{except, done}
}

// awaitDrops begins a drop anew if another READ has come to block it. It drops the lock.
func (c *Client) awaitDrops(k *Caller, drops map[*Inode]*staleDrop) error {
	for in, drop := range drops {
		for drop.done.Err() == nil {
			patience, stop := context.WithTimeout(context.Background(), lockPatience)
			err := c.awaitEither(k, in, drop.done, patience)
			if stop(); err != nil {
				return err
			}
			isNew := func(r byteRange) bool { return !slices.Contains(drop.except, r) }
			if drop.done.Err() == nil && slices.ContainsFunc(in.paging.blocked, isNew) {
				drop = c.dropStalePages(in)
			}
		}
	}
	return nil
}

// BeforeUnlock makes lazy writes and stores to mappings visible to other hosts before an unlock.
func (c *Client) BeforeUnlock(k *Caller) error {
	c.mu.Lock()
	defer c.unlockFlush()
	if err := c.storeLazyWrites(k); err != nil {
		return err
	}
	files := slices.DeleteFunc(c.sharedFiles(), func(in *Inode) bool { return !in.hidesStores() })
	if len(files) == 0 {
		return nil
	}
	drops := map[*Inode]*staleDrop{}
	for _, in := range files {
		c.ref(in)
		defer c.unref(in)
		drops[in] = c.dropStalePages(in)
	}
	err := c.awaitDrops(k, drops)
	for _, in := range files {
		err = errors.Join(err, c.announcePages(k, in))
	}
	return err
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
	return f.in.locks.HasWriteLock()
}
