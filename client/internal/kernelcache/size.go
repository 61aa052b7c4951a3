package kernelcache

import (
	"context"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/kernelstate"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel ignores the attributes in a reply if anything has touched the inode since it asked: another
// reply, a write or an invalidation (S1). It then goes on with the size and pages that it had. A read
// ends at the old end or shows old bytes, and lseek goes by the old size, as does a stat beside a
// truncation (S4). So after a change by another host, the kernel gets the truth before the reply:
//
//   - A larger size comes by notifications, which it does not ignore: it drops its pages, and stores
//     nothing up to the new end (S2).
//   - A smaller size comes by a stat of the mount process itself, repeated until it has taken effect.
//     Failing that, it comes by the READ that ends early (S3).

// shrinkLimit bounds the wait for that stat, whose path walk may need a lock that the caller holds.
const shrinkLimit = time.Second

// Getattr answers a stat whose attributes are current. By another size or mtime the kernel drops pages
// that may be older (B3, F9). If both are what it was shown last, it has to be told.
func (c *Cache) Getattr(o *op.Op, in *inode.Inode) (inode.Attr, error) {
	if !in.IsFile() || c.notifier == nil {
		return in.Show(), nil
	}
	k := &in.Kernel
	k.StatBy(o.PID, c.env.Now, int64(shrinkLimit))
	return c.show(o, in, func() bool { return k.TooShort(in.StatSize()) || k.OldPages() && in.AsShown() })
}

// Revalidate answers the GETATTR before a read through the pages, or before lseek(SEEK_END). If the file
// could not be shrunk, nothing but a reply makes it shorter for a caller that seeks.
func (c *Cache) Revalidate(o *op.Op, in *inode.Inode, direct bool, seeks func() bool) (inode.Attr, error) {
	if !in.IsFile() || c.notifier == nil {
		return in.Show(), nil
	}
	k := &in.Kernel
	return c.show(o, in, func() bool {
		return (k.Behind() || k.OldPages()) && (in.Attr.Size >= k.MaxSize() || !direct && !seeks())
	})
}

func (c *Cache) show(o *op.Op, in *inode.Inode, stale func() bool) (inode.Attr, error) {
	if err := c.shrink(o, in); err != nil {
		return inode.Attr{}, err
	} else if !stale() {
		return in.Show(), nil
	}
	err := c.sync(o, in)
	a := in.Peek()
	a.TTL = 0
	in.Kernel.VoidAttrs()
	return a, err
}

// KeepPages answers the GETATTR before a read while this mount alone is overwriting the file. A new
// mtime would make the kernel drop all pages after each write (F9), so it gets the old one. The reply
// has no timeout, and so no stat shows it.
func (c *Cache) KeepPages(in *inode.Inode) (inode.Attr, bool) {
	const writing = int64(100 * time.Millisecond)
	pagesCurrent := in.Mapping.MayBeDirty() && !in.Kernel.Behind() && !in.HasStalePages()
	onlyMtimeMoved := in.Kernel.ShownSize() == in.Attr.Size && !in.AsShown()
	if !pagesCurrent || !onlyMtimeMoved || !in.Knows(inode.StatMask) || c.env.Now()-in.Use.LastWrite() > writing {
		return inode.Attr{}, false
	}
	a := in.Peek()
	a.Mtime, a.TTL = in.Kernel.ShownMtime(), 0
	return a, true
}

// sync makes the kernel drop its pages and adopt a size that is no less than the cached one. Callers that
// come during a sync need another, which one of them runs for all.
func (c *Cache) sync(o *op.Op, in *inode.Inode) (err error) {
	k, why := &in.Kernel, op.ForKernel.On(in.Ino)
	for turn := k.SyncsBegun() + 1; k.SyncsEnded() < turn && err == nil; {
		switch n, size := c.notifier, in.StatSize(); {
		case k.Syncing():
			err = o.Wait(why, k.SyncOver())
		case in.Attr.Size < k.MaxSize() && k.Reads.Any() || k.Reads.Watching():
			err = o.Wait(why, k.Reads.Fewer()) // the notification would make it ignore where these READs end
		case k.Reads.HasShort():
			c.awaitShortReads(o, &k.Reads)
		case n == nil:
			return nil
		default:
			k.BeginSync(size)
			o.Blocked(why, func() {
				n.Pages(in.Ino)
				if size > 0 {
					n.Size(in.Ino, size)
				}
			})
			k.EndSync(size)
		}
	}
	return err
}

// awaitShortReads waits until the threads whose READs ended early have applied that. One that gets no
// processor for long is not waited for, and may see zeros behind the new end.
func (c *Cache) awaitShortReads(o *op.Op, r *kernelstate.Reads) {
	watcher, ok := c.notifier.(interface {
		TookIn([]uint32, time.Duration) []uint32
	})
	threads := r.BeginWatch()
	o.Unlocked(func() {
		if ok {
			watcher.TookIn(threads, time.Second)
		} else {
			time.Sleep(time.Millisecond)
		}
	})
	r.EndWatch()
}

func sizeTooLarge(in *inode.Inode) bool { return in.Kernel.TooLong(in.StatSize()) }

func awaitSync(o *op.Op, in *inode.Inode) (err error) {
	for in.Kernel.Syncing() && err == nil {
		err = o.Wait(op.ForKernel.On(in.Ino), in.Kernel.SyncOver())
	}
	return err
}

// shrink makes the kernel adopt the cached size if its own may be larger. No sync is in progress when it
// begins, as that may carry an older size, or when it returns.
func (c *Cache) shrink(o *op.Op, in *inode.Inode) error {
	if err := awaitSync(o, in); err != nil || c.pager == nil || !sizeTooLarge(in) {
		return err
	}
	pager, attempt := c.pager, in.Kernel.BeginShrink()
	refreshed, done := context.WithTimeout(context.Background(), shrinkLimit)
	go func() {
		defer done()
		if err := pager.Refresh(in.Ino, ""); err != nil {
			c.env.Log.Debug().Err(err).Stringer("ino", in.Ino).Msg("the kernel's size of a file may stay too large")
		}
	}()
	if err := o.Wait(op.ForKernel.On(in.Ino), refreshed.Done()); err != nil {
		return err
	}
	in.Kernel.EndShrink(attempt)
	return awaitSync(o, in)
}

// refreshSize gives the kernel the true size of a file.
func (c *Cache) refreshSize(o *op.Op, in *inode.Inode) error {
	if err := c.files.Requests.Refresh(o, in, wire.MaskFile); err != nil {
		return err
	}
	if err := c.shrink(o, in); err != nil || !in.Kernel.Behind() {
		return err
	}
	return c.sync(o, in)
}
