package fuse

import (
	"sync"
	"sync/atomic"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/ino32"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// handle is one open file of the kernel.
type handle struct {
	f         *client.File
	fh        uint64
	table     *handles
	opener    uint32      // the thread; 0 after a takeover
	reads     atomic.Bool // it is open for reading, without O_NOATIME
	inherited bool        // from the previous process
	syncs     bool        // it was opened with O_SYNC or O_DSYNC; not known after a takeover

	offsets *ino32.Offsets // of a directory, with the option ino32

	created      atomic.Bool // it is among the creators
	reportedLoss atomic.Bool // a close has, and so its RELEASE may let the program go on

	// Page reads and writes, each of which delays the RELEASE; and whether that has been read.
	pagesBegun, pagesEnded atomic.Uint64
	releasing              atomic.Bool

	mu       sync.Mutex
	flock    uint64          // owner of its flock; 0: none was taken
	closed   bool            // a descriptor of it was closed, perhaps the last
	owners   map[uint64]bool // of range locks taken through it; true: was seen in a FLUSH (B8)
	ofd      map[uint64]bool // see isOFD
	probes   map[uint32]int  // how many copies each thread of a probe has yet to close
	unlocked chan struct{}   // closed when RELEASE has dropped its locks; nil: it never had any

	savedOwners map[uint64]*mountstate.LockOwner // the owners that no FLUSH has named
}

// handles has them by number, which is that of the request that opened the file. So no number is
// used twice, not even by a later process.
type handles struct {
	tab byRequest[handle]

	lockers     lockers
	creators    creators
	savedOwners *mountstate.Table[mountstate.LockOwner]
}

func (fs *fileSystem) addHandle(open *fuse.InHeader, f *client.File, flags uint32) uint64 {
	fs.c.SaveFile(f, open.Unique)
	h := fs.fhs.add(open.Unique, f)
	h.opener = open.Pid
	h.syncs = flags&unix.O_DSYNC != 0
	return h.fh
}

// syncs reports whether each change through h must be durable when it returns.
func (fs *fileSystem) syncs(h *handle) bool { return h.syncs || fs.mounted.refresh().sync }

func (t *handles) add(fh uint64, f *client.File) *handle {
	h := &handle{f: f, fh: fh, table: t}
	t.tab.put(fh, h)
	return h
}

func (t *handles) get(fh uint64) *handle { return t.tab.get(fh).named() }

func (t *handles) remove(fh uint64) *handle { return t.tab.remove(fh).named() }

// named notes that a request names h, which may be nil.
func (h *handle) named() *handle {
	if h != nil && h.created.Load() {
		h.created.Store(false)
		h.table.creators.applied(h.f.Ino(), h.fh)
	}
	return h
}

// took notes an owner of a range lock.
func (h *handle) took(owner uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.owners == nil {
		h.owners, h.savedOwners = map[uint64]bool{}, map[uint64]*mountstate.LockOwner{}
	}
	if _, known := h.owners[owner]; !known {
		h.owners[owner] = false
		h.savedOwners[owner] = h.table.savedOwners.Add(mountstate.LockOwner{Handle: h.fh, Owner: owner})
	}
}

func (h *handle) dropSavedOwners() {
	h.mu.Lock()
	defer h.mu.Unlock()
	for _, saved := range h.savedOwners {
		h.table.savedOwners.Remove(saved)
	}
	clear(h.savedOwners)
}

// flockOwner is the owner of the open file's flock. The kernel's own token derives from the
// address of the open file, which the next open may get before the RELEASE of this one arrives.
func (h *handle) flockOwner() uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.flock = h.fh
	return h.flock
}

// mayAwaitRelease reports whether the file may be closed and has locks that only RELEASE drops.
func (h *handle) mayAwaitRelease() bool {
	h.mu.Lock()
	closed, flocked := h.closed, h.flock != 0
	h.mu.Unlock()
	return (closed || h.releasing.Load()) && (flocked || len(h.left()) > 0 || h.reportedLoss.Load())
}

// owns reports whether l belongs to the open file, as far as is known: it is its flock, or a
// range lock taken through it by an owner that is no process.
func (h *handle) owns(l *wire.FileLock) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.Flock {
		return h.flock == l.Owner
	}
	posix, ours := h.owners[l.Owner]
	return ours && !posix
}

// flushed notes an owner seen in a FLUSH: a process's file table, hence a POSIX owner.
func (h *handle) flushed(owner uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.closed = true
	delete(h.ofd, owner)
	if _, ok := h.owners[owner]; ok {
		h.owners[owner] = true
		h.table.savedOwners.Remove(h.savedOwners[owner])
		delete(h.savedOwners, owner)
	}
}

// left are the owners that locked through this handle: at RELEASE those that still hold
// something are open-file-description owners, whom the kernel never unlocks (F14).
func (h *handle) left() []uint64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	var out []uint64
	for o, posix := range h.owners {
		if !posix {
			out = append(out, o)
		}
	}
	return out
}
