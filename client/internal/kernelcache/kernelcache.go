// Package kernelcache keeps true what the kernel holds of names (names.go), attributes and sizes
// (size.go) and pages (pages.go, drain.go); see docs/internals/kernel.md. A client without a mount has no Cache.
package kernelcache

import (
	"sync/atomic"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pagebase"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/wire"
)

// Notifier is told what the kernel's caches may not keep. Calls come without a lock of the client.
// Attrs never blocks (F2). Pages and Size may, until page I/O of the inode is answered (F1).
type Notifier interface {
	Attrs(ino wire.Ino)
	Pages(ino wire.Ino)
	Size(ino wire.Ino, size uint64) // it is no less
	Grows() bool                    // Size works
	Prune(ino wire.Ino)             // drop it if nobody uses it
}

// Namer is a Notifier of a kernel that can be trusted with names.
type Namer interface {
	Notifier
	// Name makes the kernel ask for a name again. It may block (F5).
	Name(dir wire.Ino, name string)
	// TookIn waits until the threads have applied their replies, and returns those of which that could
	// not be seen within limit. With 0 it looks once.
	TookIn(threads []uint32, limit time.Duration) []uint32
	// Always says that names get timeouts in busy directories too, of a tenth of the usual length.
	Always() bool
}

// Revalidator is a Namer that can also end the timeouts of names while their directory is locked. The
// lock's holder may be a request that waits at the rank for the very change that needs the names back.
type Revalidator interface {
	// Revalidate ends the timeouts of names. It gives up with an error when stop is closed.
	Revalidate(dir wire.Ino, names []string, stop <-chan struct{}) error
	// AwaitReply returns when the reply to a Caller's Request has been written.
	AwaitReply(request uint64)
}

// Pager is a Notifier with finer control of the page cache.
type Pager interface {
	// DropPages writes back and drops the pages of [off, end). It blocks like Notifier.Pages, and
	// returns when the write-back has been answered.
	DropPages(ino wire.Ino, off, end uint64)
	// Peek returns n bytes of one cached page without taking its lock, or nil if it is not cached.
	Peek(ino wire.Ino, off uint64, n int) []byte
	// Refresh makes the kernel adopt the cached size of a file, and calls SizeAdopted. The name is
	// empty since 0.3.0, which stands for the inode itself: an open file may have no name.
	Refresh(ino wire.Ino, name string) error
	// Policy says which handles may use the page cache.
	Policy() Policy
}

// NameDropper is a Notifier that can make a kernel without NOTIFY_PRUNE forget a deleted file.
type NameDropper interface {
	// Prunes reports whether Notifier.Prune works.
	Prunes() bool
	// DropNames removes the kernel's names of a file that has no links, so that the kernel forgets it
	// after its last use. It may block. False: the kernel may have further names.
	DropNames(ino wire.Ino) bool
}

// Policy says which handles use the kernel's page cache.
type Policy uint8

// Policies.
const (
	// Readers is for read-only handles of a file that no other host writes.
	Readers Policy = iota
	// LargeFiles adds read-write handles of such a file, if it has minCachedSize bytes.
	LargeFiles
	// Mappable is for every handle that can be mapped, on kernels that map no direct handle.
	Mappable
)

// Cache is the client's view of its kernel.
type Cache struct {
	env    *op.Env
	inodes *inode.Table
	files  *fileio.Files

	// Only an exclusive operation changes these. Each may be nil.
	notifier Notifier
	namer    Namer
	pager    Pager

	replies atomic.Uint64 // with timeouts of names, so far
	bases   pagebase.Cache[*inode.Mapping]
	shared  *inode.Set                     // open files that a file lock has to bring up to date
	mapped  *inode.Set                     // files that have a Mapping
	ends    map[*inode.Inode]*endRefreshes // changed by exclusive operations

	sharedMappings sharedMappings
}

// New returns a Cache without a notifier.
func New(inodes *inode.Table, files *fileio.Files) *Cache {
	return &Cache{env: inodes.Env, inodes: inodes, files: files, shared: inodes.NewSet(), mapped: inodes.NewSet(),
		ends: map[*inode.Inode]*endRefreshes{}}
}

// Connect sets the notifier, which may be nil. It needs an exclusive operation.
func (c *Cache) Connect(n Notifier) {
	c.notifier = n
	c.namer, _ = n.(Namer)
	c.pager, _ = n.(Pager)
	c.files.Requests.PagesWait = c.pager != nil
	c.files.Quotas.Kernel, _ = n.(quota.Kernel)
}

// Mounted reports whether there is a notifier.
func (c *Cache) Mounted() bool { return c.notifier != nil }

// BaseBytes is the memory of the bases of mapped pages.
func (c *Cache) BaseBytes() int64 { return c.bases.Bytes() }

// Prunes reports whether Prune works.
func (c *Cache) Prunes() bool {
	d, ok := c.notifier.(NameDropper)
	return !ok || d.Prunes()
}

// Prune asks the kernel to forget inodes that nobody has open.
func (c *Cache) Prune(inos ...wire.Ino) { c.each(inos, Notifier.Prune) }

// ForgetAttrs makes the kernel ask for attributes again, and does not wait.
func (c *Cache) ForgetAttrs(inos []wire.Ino) { c.each(inos, Notifier.Attrs) }

func (c *Cache) each(inos []wire.Ino, notify func(Notifier, wire.Ino)) {
	if n := c.notifier; n != nil && len(inos) > 0 {
		go func() {
			for _, ino := range inos {
				notify(n, ino)
			}
		}()
	}
}

// DropNames is for a kernel that does not prune.
func (c *Cache) DropNames(o *op.Op, ino wire.Ino) (all bool) {
	d := c.notifier.(NameDropper)
	o.Unlocked(func() { all = d.DropNames(ino) })
	return all
}

// dirDropper is a Notifier that can drop the name of a directory. It may block.
type dirDropper interface{ DropDir(wire.Ino) error }

// DropDir drops the name of a deleted directory.
func (c *Cache) DropDir(o *op.Op, ino wire.Ino) {
	if n, able := c.notifier.(dirDropper); able {
		o.Unlocked(func() {
			if err := n.DropDir(ino); err != nil { // the mount is detached
				c.inodes.Env.Log.Debug().Err(err).Stringer("ino", ino).Msg("drop the name of a deleted directory")
			}
		})
	}
}

// watchEnder is a Notifier that can show the kernel that a file has no links. It may block.
type watchEnder interface{ EndWatches(wire.Ino) error }

// EndWatches ends the inotify watches of a deleted file.
func (c *Cache) EndWatches(o *op.Op, ino wire.Ino) {
	if n, able := c.notifier.(watchEnder); able {
		o.Unlocked(func() {
			if err := n.EndWatches(ino); err != nil { // it has just been forgotten, or the mount is detached
				c.inodes.Env.Log.Debug().Err(err).Stringer("ino", ino).Msg("end the watches of a deleted file")
			}
		})
	}
}

// Stopped follows a pause of the process. A reply whose timeout was computed before it may have been
// written after it, so what the kernel was told lately is taken back (B6). It runs exclusively.
func (c *Cache) Stopped(o *op.Op, before int64) {
	var inos []wire.Ino
	for in := range c.inodes.All {
		if until := in.Kernel.AttrsUntil(); until != 0 && until > before {
			inos = append(inos, in.Ino)
			in.Kernel.VoidAttrs()
		}
	}
	c.ForgetAttrs(inos)
	c.expireEach(o, func(*inode.Inode) func(string) bool { return timeouts.Any })
}

// mayBeMapped reports whether a mapping may hold dirty pages. Otherwise pages are not invalidated: even
// a notification that finds no page makes the kernel ignore the reply to a GETATTR in progress, and it
// is most often this client's own GETATTR that takes Fw from it.
func mayBeMapped(in *inode.Inode) bool {
	return in.Use.Opens().ReadWrite > 0 && in.Kernel.Pages() || in.Mapping.MayBeDirty()
}

// Revoking precedes the loss of bits, and reports whether the kernel holds something that rests on them.
func (c *Cache) Revoking(in *inode.Inode, leaving caps.Bits, mapped bool) bool {
	if c.notifier == nil {
		return false
	}
	if leaving.Has(caps.FileShared) {
		c.leaseNames(in)
	}
	dir := in.Parent()
	reachedByName := losesOwner(in, leaving) && dir != nil && c.inodes.Timed.Has(dir)
	if in.KernelTrustsAttrs() || reachedByName || in.Dir != nil && in.Dir.Unapplied.Any() {
		return true
	}
	mayHaveDirtyPages := mapped && mayBeMapped(in)
	return in.Kernel.Known() && (mayHaveDirtyPages || leaving.Has(caps.FileShared) && c.hasUnleasedNames(in))
}

// losesOwner reports whether another host may change the owner. The kernel would refuse the new owner
// without asking, if it reached the inode by a cached name. It sees this client's changes in the replies.
func losesOwner(in *inode.Inode, leaving caps.Bits) bool {
	return leaving.Has(caps.AuthShared) && in.Changes.Attrs()+in.Changes.Truncations() == 0
}

// Invalidate is step 1 of a revoke.
func (c *Cache) Invalidate(o *op.Op, in *inode.Inode, leaving caps.Bits, mapped bool) {
	c.awaitAsyncChanges(o, in)
	if c.notifier != nil && in.Kernel.Known() && mapped && mayBeMapped(in) {
		c.drainPages(o, in)
	} else if in.KernelTrustsAttrs() {
		c.VoidAttrs(o, in)
	}
	if leaving.Has(caps.FileShared) && c.hasUnleasedNames(in) {
		c.Expire(o, in, c.unleased(in))
	}
	// A rename's reply does not lock the inode, and may move it meanwhile.
	for at := (inode.Location{}); at != in.Location() && losesOwner(in, leaving); {
		at = in.Location()
		c.inodes.Visit(o, at.Parent, func(dir *inode.Inode) {
			if c.trustsNames(dir) && dir.Dir.Timeouts.Tracks(at.Name) {
				c.Expire(o, dir, timeouts.Only(at.Name))
			}
		})
	}
}

// VoidAttrs makes the kernel ask for attributes again. If it first heard of the inode in a reply with
// timeouts, it must have applied that reply, or it would not find what to invalidate.
func (c *Cache) VoidAttrs(o *op.Op, in *inode.Inode) {
	n, namer := c.notifier, c.namer
	in.Kernel.VoidAttrs()
	if n == nil {
		return
	}
	in.Ref()
	defer in.Unref()
	if dir := in.Kernel.ShownBy(); dir != nil && namer != nil {
		mark := dir.Lock(o)
		c.withoutNewTimeouts(o, dir, nil, func(t *timeouts.Names) {
			if threads := t.Threads(timeouts.Any); len(threads) > 0 {
				o.Unlocked(func() { c.awaitThreads(namer, dir.Ino, threads) })
				t.EndExpiry(nil, threads, c.env.Now()+timeouts.Timeout)
			}
		})
		o.Unlock(mark)
		in.Kernel.RepliesApplied(dir)
	}
	o.Unlocked(func() { n.Attrs(in.Ino) })
}
