package fuse

import (
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/wire"
)

// The kernel checks the permissions of a file that it has just created, which costs a GETATTR unless
// the reply to CREATE has an attribute timeout. An invalidation misses the inode until the creating
// thread has applied that reply, so it waits for the thread.

// creators are the threads that may not have done so, at most one for each open file.
type creators struct {
	watcher *watcher // nil: threads cannot be watched

	mu    sync.Mutex
	byIno map[wire.Ino]creator
}

type creator struct {
	request uint64 // also the number of the handle
	thread  uint32
}

// trustCreated gives the attributes of a new file a timeout, if its caps allow one.
func (fs *fileSystem) trustCreated(h *fuse.InHeader, ino wire.Ino, out *fuse.EntryOut) {
	t := &fs.fhs.creators
	if t.watcher == nil || h.Pid == 0 || !t.add(ino, creator{h.Unique, h.Pid}) {
		return
	}
	if a := fs.c.CreatedAttr(ino); a.TTL > 0 {
		fs.fhs.get(h.Unique).created.Store(true)
		fs.fillAttr(&out.Attr, &a)
		out.SetAttrTimeout(a.TTL)
	} else {
		t.applied(ino, h.Unique)
	}
}

func (t *creators) add(ino wire.Ino, c creator) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if _, taken := t.byIno[ino]; taken {
		return false
	}
	if t.byIno == nil {
		t.byIno = map[wire.Ino]creator{}
	}
	t.byIno[ino] = c
	return true
}

// applied is called when the kernel names a handle, which it has only after the attributes.
func (t *creators) applied(ino wire.Ino, handle uint64) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byIno[ino].request == handle {
		delete(t.byIno, ino)
	}
}

// await returns when an invalidation of ino cannot be missed. The thread needs nothing of a rank.
func (t *creators) await(ino wire.Ino) {
	for {
		t.mu.Lock()
		c, pending := t.byIno[ino]
		t.mu.Unlock()
		if !pending || t.watcher.dev.ended() {
			return
		}
		t.watcher.dev.awaitReply(c.request)
		if len(t.watcher.TookIn([]uint32{c.thread}, time.Second)) == 0 {
			t.applied(ino, c.request)
		}
	}
}

// Attrs implements client.Notifier.
func (n *watcher) Attrs(ino wire.Ino) {
	n.dev.arrivals.fhs.creators.await(ino)
	n.notifier.Attrs(ino)
}
