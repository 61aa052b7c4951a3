package fuse

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/client"
)

// A CREATE may find that another host has made a symlink or a FIFO under the name, which only the
// kernel can open. ESTALE makes it walk the path again, but only once, so the second walk must not
// end in another CREATE. Its LOOKUP is therefore answered with the inode that the CREATE found,
// even if the name is gone by then: the name led there during this very system call.

// retryLimit ends a retry that never reaches the name.
const retryLimit = time.Second

// openRetries are the threads that have been sent back. A thread has at most one.
type openRetries struct {
	count    atomic.Int32
	mu       sync.Mutex
	byThread map[uint32]*openRetry
}

type openRetry struct {
	at      place
	entry   client.Entry // holds one reference
	lookups int
}

func (t *openRetries) of(thread uint32) *openRetry {
	if t.count.Load() == 0 {
		return nil
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.byThread[thread]
}

// retryOpen takes over the reference of e.
func (fs *fileSystem) retryOpen(h *fuse.InHeader, name string, e client.Entry) {
	t, thread := &fs.retries, h.Pid
	t.mu.Lock()
	defer t.mu.Unlock()
	if thread == 0 || t.byThread[thread] != nil { // 0: in a pid namespace that we cannot see
		fs.c.Forget(e.Ino, 1)
		return
	}
	if t.byThread == nil {
		t.byThread = map[uint32]*openRetry{}
	}
	e.TTL, e.Attr.TTL = 0, 0
	retry := &openRetry{at: place{h.NodeId, name}, entry: e}
	t.byThread[thread] = retry
	t.count.Add(1)
	time.AfterFunc(retryLimit, func() { fs.endRetry(thread, retry) })
}

func (fs *fileSystem) endRetry(thread uint32, retry *openRetry) {
	t := &fs.retries
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.byThread[thread] == retry {
		delete(t.byThread, thread)
		t.count.Add(-1)
		fs.c.Forget(retry.entry.Ino, 1)
	}
}

// followRetry ends a thread's retry when it uses the inode, or does anything but walk a path.
func (fs *fileSystem) followRetry(h *fuse.InHeader) {
	const lookup, getattr = 1, 3
	retry := fs.retries.of(h.Pid)
	if retry == nil {
		return
	}
	walking := h.Opcode == lookup || h.Opcode == getattr || h.Opcode == opGetxattr || h.Opcode == opReadlink
	if !walking || fs.ino(h.NodeId) == retry.entry.Ino {
		fs.endRetry(h.Pid, retry)
	}
}

// retriedLookup answers the LOOKUP of a retry. There are two if the first one finds a dentry of
// another inode, which a neighbouring thread has left.
func (fs *fileSystem) retriedLookup(h *fuse.InHeader, name string, out *fuse.EntryOut) bool {
	const maxLookups = 3 // one more for the walk that precedes taking the directory's lock
	t := &fs.retries
	if t.count.Load() == 0 {
		return false
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	retry := t.byThread[h.Pid]
	if retry == nil || retry.at != (place{h.NodeId, name}) || retry.lookups == maxLookups {
		return false
	}
	retry.lookups++
	fs.c.Retain(retry.entry.Ino)
	fs.fillEntry(out, &retry.entry)
	fs.idmap.shown(retry.at, retry.entry.Ino)
	return true
}
