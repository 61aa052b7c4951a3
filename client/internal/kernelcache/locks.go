package kernelcache

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// Loads and stores through a mapping, and the file position of an append, send no request that could be
// used to catch up with other hosts. File locks do it for them. A lock often guards other files than its
// own, so it acts on all open files of the mount that are shared with other hosts, exclusively.

// lockPatience is how long a file lock waits for a step that may depend on another host.
const lockPatience = 50 * time.Millisecond

// NoteShared is called when an open file may have come to need that.
func (c *Cache) NoteShared(in *inode.Inode) {
	if opens := in.Use.Opens(); c.pager != nil && (opens.Append > 0 || opens.Read > 0 && (in.Kernel.Pages() || in.Mapping.MayBeDirty())) {
		c.shared.Add(in)
	}
}

// HidesStores reports whether other hosts cannot see stores to a mapping. Under Fb a revoke writes the
// pages back before another host looks.
func HidesStores(in *inode.Inode) bool {
	return in.Mapping.MayBeDirty() && !in.Cap.Pending().Has(caps.FileBuffer) || in.HasLateTime()
}

func hasStaleSize(in *inode.Inode) bool {
	return in.Kernel.Behind() || sizeTooLarge(in) || !in.Knows(wire.MaskFile)
}

// sharedFiles returns the files that a lock or an unlock may have to act on. If there are any, o is
// exclusive from then on.
func (c *Cache) sharedFiles(o *op.Op) (files []*inode.Inode) {
	for in := range c.shared.Each(o) {
		if in.HasStalePages() || HidesStores(in) || in.Use.Opens().Append > 0 && hasStaleSize(in) {
			files = append(files, in)
		} else {
			c.shared.Remove(in)
		}
	}
	if len(files) > 0 {
		o.SetExclusive(true)
	}
	return files
}

// AfterLock makes mappings and the ends of appended files current, all at once. It follows a granted lock.
func (c *Cache) AfterLock(o *op.Op, locked *inode.Inode) (err error) {
	files := c.sharedFiles(o)
	if len(files) == 0 {
		return nil
	}
	if locked.Use.Opens().Append == 0 && hasStaleSize(locked) && slices.Contains(files, locked) {
		err = c.refreshSize(o, locked)
	}
	ends, drops := map[*inode.Inode]*endRefresh{}, map[*inode.Inode]*staleDrop{}
	for _, in := range files {
		if in.Use.Opens().Append > 0 && (hasStaleSize(in) || c.ends[in] != nil) {
			ends[in] = c.refreshEnd(in)
		}
		if in.HasStalePages() {
			drops[in] = c.dropStale(in)
		}
	}
	return errors.Join(err, c.awaitEnds(o, ends), c.awaitDrops(o, drops))
}

// BeforeUnlock makes stores to mappings visible to other hosts.
func (c *Cache) BeforeUnlock(o *op.Op) error {
	return c.writeBackStores(o, c.sharedFiles(o), HidesStores)
}

// WriteBackMappings waits until the kernel has written back all stores to mappings. Its own syncfs waits for
// no write-back (F13).
func (c *Cache) WriteBackMappings(o *op.Op) error {
	if c.mapped.Len() == 0 {
		return nil
	}
	o.SetExclusive(true)
	return c.writeBackStores(o, c.mapped.Members(), func(in *inode.Inode) bool { return in.Mapping.MayBeDirty() })
}

// WriteBackStores is WriteBackMappings for one file.
func (c *Cache) WriteBackStores(o *op.Op, in *inode.Inode) error {
	if !in.Mapping.MayBeDirty() {
		return nil
	}
	return c.WriteBack(o, in, extent.Whole)
}

func (c *Cache) writeBackStores(o *op.Op, files []*inode.Inode, wanted func(*inode.Inode) bool) error {
	drops := map[*inode.Inode]*staleDrop{}
	for _, in := range files {
		if wanted(in) {
			in.Ref()
			defer in.Unref()
			drops[in] = c.dropStale(in)
		}
	}
	err := c.awaitDrops(o, drops)
	for in := range drops {
		err = errors.Join(err, c.files.AnnouncePages(o, in))
	}
	return err
}

// BeforeFsync drops, at an msync, the pages that other hosts can outdate without notice. A later store
// that equals such a page would not be seen as a change.
func (c *Cache) BeforeFsync(o *op.Op, in *inode.Inode) error {
	if !in.Mapping.MayBeDirty() || !in.HasStalePages() || in.Mapping.WriteBacks() == 0 {
		return nil
	}
	return c.WriteBack(o, in, extent.Whole)
}

// staleDrop is the invalidation of a file's pages for a lock. It leaves out those whose READ waits for
// another host: they stay locked for as long, and will be newer than the lock.
type staleDrop struct {
	except []extent.Range
	done   context.Context
}

func (c *Cache) dropStale(in *inode.Inode) *staleDrop {
	except := slices.Clone(in.Kernel.Reads.Blocked())
	dropped := c.dropParts(in, extent.Whole.Without(except))
	done, finish := context.WithCancel(context.Background())
	go func() {
		<-dropped
		finish()
	}()
	return &staleDrop{except, done}
}

// awaitDrops begins a drop anew if another READ has come to block it.
func (c *Cache) awaitDrops(o *op.Op, drops map[*inode.Inode]*staleDrop) error {
	for in, drop := range drops {
		for drop.done.Err() == nil {
			patience, stop := context.WithTimeout(context.Background(), lockPatience)
			err := awaitEither(o, in, drop.done, patience)
			stop()
			if err != nil {
				return err
			}
			isNew := func(r extent.Range) bool { return !slices.Contains(drop.except, r) }
			if drop.done.Err() == nil && slices.ContainsFunc(in.Kernel.Reads.Blocked(), isNew) {
				drop = c.dropStale(in)
			}
		}
	}
	return nil
}

// endRefresh is one refresh of a file's end, for all locks that were granted before it began.
//
// The kernel chooses the position of an append before it sends a request (P4). The refresh involves the
// hosts that write the file, so a lock waits for it only briefly. If it takes longer, the next append to
// that file waits instead: the mount holds the kernel's lock of the inode meanwhile.
type endRefresh struct {
	over    context.Context // it has ended, or the file is not open for appending any more
	end     context.CancelFunc
	holding context.Context // nil: appends are not held; done: they are, or cannot be
}

// endRefreshes are those of one file.
type endRefreshes struct{ running, next *endRefresh }

func (r *endRefreshes) end() {
	for _, x := range [...]*endRefresh{r.running, r.next} {
		if x != nil {
			x.end()
		}
	}
}

// refreshEnd returns a refresh that has not begun yet.
func (c *Cache) refreshEnd(in *inode.Inode) *endRefresh {
	all := c.ends[in]
	if all == nil {
		all = &endRefreshes{}
		c.ends[in] = all
		in.Go("refresh end", func(o *op.Op) {
			o.SetExclusive(true)
			for ; all.next != nil; all.running.end() {
				all.running, all.next = all.next, nil
				if err := c.refreshSize(o, in); err != nil && !errors.Is(err, op.ErrClosed) {
					c.env.Log.Warn().Err(err).Stringer("ino", in.Ino).Msg("cannot refresh a file's end: an append may leave an old position")
				}
			}
			delete(c.ends, in)
		})
	}
	if all.next == nil || all.next.over.Err() != nil {
		all.next = &endRefresh{}
		all.next.over, all.next.end = context.WithCancel(context.Background())
	}
	return all.next
}

// awaitEnds returns when each refresh has ended or holds its file's appends.
func (c *Cache) awaitEnds(o *op.Op, refreshes map[*inode.Inode]*endRefresh) (err error) {
	patience, stop := context.WithTimeout(context.Background(), lockPatience)
	defer stop()
	for in, r := range refreshes {
		if err == nil && r.holding == nil {
			err = awaitEither(o, in, r.over, patience)
		}
	}
	for in, r := range refreshes {
		if err == nil && r.holding == nil && r.over.Err() == nil {
			c.holdAppends(in, r)
		}
	}
	for in, r := range refreshes {
		if err == nil && r.holding != nil {
			err = awaitEither(o, in, r.over, r.holding)
		}
	}
	return err
}

// holdAppends delays the file's appends until r is over. Another call may have the inode's lock and wait
// for the same host. The hold then queues behind it, and is not waited for.
func (c *Cache) holdAppends(in *inode.Inode, r *endRefresh) {
	// HoldAppends calls held once appends to the file wait, and returns when release is closed.
	holder, ok := c.pager.(interface {
		HoldAppends(ino wire.Ino, held func(), release <-chan struct{}) error
	})
	if !ok {
		r.holding = r.over
		return
	}
	var held context.CancelFunc
	r.holding, held = context.WithTimeout(context.Background(), 4*lockPatience)
	go func() {
		defer held()
		if err := holder.HoldAppends(in.Ino, held, r.over.Done()); err != nil {
			c.env.Log.Debug().Err(err).Stringer("ino", in.Ino).Msg("cannot delay appends: the next may leave an old position")
		}
	}()
}

// awaitEither waits on behalf of a file until one of two contexts is done.
func awaitEither(o *op.Op, in *inode.Inode, a, b context.Context) error {
	if a.Err() != nil || b.Err() != nil {
		return nil
	}
	either, cancel := context.WithCancel(a)
	defer cancel()
	defer context.AfterFunc(b, cancel)()
	return o.Wait(op.ForKernel.On(in.Ino), either.Done())
}
