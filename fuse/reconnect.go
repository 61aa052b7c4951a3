package fuse

import (
	"sync"
	"time"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel connects the file handle of a directory to the root of the mount (fs/exportfs). At each
// step it looks ".." up, and then lists that parent to find the name. Listings hide .snap, so the one
// that follows such a lookup in the same thread must show it. No path walk sends a lookup of "..".

const (
	reconnectLimit = 5 * time.Second
	maxReconnects  = 1024 // threads
)

// reconnects are the threads that have just gone up from a .snap.
type reconnects struct {
	mu       sync.Mutex
	byThread map[uint32]reconnect
}

type reconnect struct {
	dir wire.Ino
	at  time.Time
}

// wentUp follows a lookup of "..".
func (r *reconnects) wentUp(thread uint32, from, to wire.Ino) {
	if from != client.SnapDir(to) {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byThread == nil || len(r.byThread) == maxReconnects {
		r.byThread = map[uint32]reconnect{}
	}
	r.byThread[thread] = reconnect{to, time.Now()}
}

// seeksSnapDir reports, once, whether a thread lists a directory for that purpose.
func (r *reconnects) seeksSnapDir(thread uint32, dir wire.Ino) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	last, found := r.byThread[thread]
	delete(r.byThread, thread)
	return found && last.dir == dir && time.Since(last.at) < reconnectLimit
}

// snapDirRow returns the row of .snap if a listing must begin with it.
func (fs *fileSystem) snapDirRow(in *fuse.ReadIn) (row fuse.DirEntry, needed bool) {
	dir := fs.ino(in.NodeId)
	if in.Offset != 0 || !fs.reconnects.seeksSnapDir(in.Pid, dir) {
		return row, false
	}
	return fuse.DirEntry{Name: wire.SnapDirName, Ino: fs.shownIno(client.SnapDir(dir)), Mode: unix.S_IFDIR}, true
}
