package fuse

import (
	"hash/maphash"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// When an unlink, or a rename over a file, has been answered, the kernel subtracts one from its
// link count of the file. If another thread has fetched the new count before that, the link is
// subtracted twice, and at 0 link() fails with ENOENT. So until the kernel has subtracted, entries
// carry the old count, which no program sees, and a stat that would show the new one waits.

// dropLimit bounds that wait, since the thread that waits may hold the lock that ends it.
const dropLimit = 200 * time.Millisecond

// confirmAfter is how long the mount waits for the removing thread's next request, which shows that
// the kernel has subtracted. Asking the kernel costs a thread that blocks.
const confirmAfter = time.Millisecond

// linkDrops are the removals, of files with several links, that the kernel may not have counted.
type linkDrops struct {
	count atomic.Int32
	mu    sync.Mutex
	open  []*linkDrop
	// recent has the inode of entries shown lately, by hash. The request names no inode, and the
	// client forgets a name for which it has no lease.
	recent [4096]atomic.Uint64
	// expires: the kernel knows FUSE_EXPIRE_ONLY.
	expires bool
}

type linkDrop struct {
	ino     wire.Ino
	before  uint32
	thread  uint32
	counted chan struct{}
	confirm *time.Timer // guarded by linkDrops.mu; nil until the request is answered
}

var placeSeed = maphash.MakeSeed()

func (t *linkDrops) slot(at place) *atomic.Uint64 {
	return &t.recent[maphash.Comparable(placeSeed, at)%uint64(len(t.recent))]
}

// dropLink announces that the request h may remove the entry at.
func (fs *fileSystem) dropLink(h *fuse.InHeader, at place) {
	t := &fs.drops
	ino, nlink := fs.c.CachedLinks(fs.ino(at.dir), at.name, wire.Ino(t.slot(at).Load()))
	if nlink < 2 {
		return
	}
	drop := &linkDrop{ino: ino, before: nlink, thread: h.Pid, counted: make(chan struct{})}
	t.mu.Lock()
	t.open = append(t.open, drop)
	t.count.Add(1)
	t.mu.Unlock()
	confirm := func() {
		// Invalidating an entry takes the directory's lock, which the caller holds until it has
		// subtracted. Kernels that would drop the dentry take the lock for an absent name too.
		if !t.expires {
			at.name = "/"
		}
		(&notifier{dev: fs.dev}).expire(at.dir, at.name)
		t.end(func(d *linkDrop) bool { return d == drop })
	}
	fs.dev.afterAnswer(h.Unique, func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		if slices.Contains(t.open, drop) {
			drop.confirm = time.AfterFunc(confirmAfter, confirm)
		}
	})
}

// afterAnswer runs fn when the answer to a request has been written.
func (d *device) afterAnswer(unique uint64, fn func()) {
	d.open.get(unique).after = fn
}

func (t *linkDrops) end(match func(*linkDrop) bool) {
	if t.count.Load() == 0 {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	t.open = slices.DeleteFunc(t.open, func(d *linkDrop) bool {
		if !match(d) {
			return false
		}
		if d.confirm != nil {
			d.confirm.Stop()
		}
		close(d.counted)
		t.count.Add(-1)
		return true
	})
}

// threadWentOn notes a new request of a thread, whose last system call has therefore ended.
func (t *linkDrops) threadWentOn(thread uint32) {
	t.end(func(d *linkDrop) bool { return d.thread == thread && thread != 0 })
}

// of returns the latest removal from ino. The inode's lock has ended the earlier ones.
func (t *linkDrops) of(ino wire.Ino) *linkDrop {
	if t.count.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, d := range slices.Backward(t.open) {
		if d.ino == ino {
			return d
		}
	}
	return nil
}

// guardEntry adjusts the attributes that go with the entry of a file.
func (t *linkDrops) guardEntry(at place, ino wire.Ino, out *fuse.EntryOut) {
	t.slot(at).Store(uint64(ino))
	if d := t.of(ino); d != nil {
		out.Nlink = max(out.Nlink, d.before)
		out.SetAttrTimeout(0)
	}
}

// guardAttr delays attributes until the kernel has subtracted; it then shows and discards them.
func (t *linkDrops) guardAttr(a *client.Attr) {
	d := t.of(a.Ino)
	if d == nil {
		return
	}
	a.TTL = 0
	if a.Nlink < d.before {
		select {
		case <-d.counted:
		case <-time.After(dropLimit):
		}
	}
}
