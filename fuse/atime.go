package fuse

import (
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

// The kernel keeps no access times for a FUSE mount, and does not report reads from its page
// cache. These count as reads: READ, READDIR, READLINK, COPY_FILE_RANGE, the GETATTR that precedes
// a cached read() when the attributes have expired, and the OPEN of a file with cached pages. Handles
// of empty files are direct so that their reads arrive; where they cannot be, the OPEN counts.

func (m mountFlags) keepsAtime() bool { return !m.readOnly && !m.noatime }

// opened notes the flags of open(2).
func (fs *fileSystem) opened(fh uint64, flags uint32) {
	h := fs.fhs.get(fh)
	silent := flags&unix.O_NOATIME != 0 || flags&unix.O_ACCMODE == unix.O_WRONLY
	h.reads.Store(!silent)
	if m := fs.mounted.refresh(); m.keepsAtime() && !silent {
		fs.c.AccessedIfCached(h.f, true, m.strictatime)
	}
}

// fileRead records a READ. Its flags are those of the open file, which F_SETFL may have changed.
func (fs *fileSystem) fileRead(h *handle, flags uint32) {
	h.reads.Store(flags&unix.O_NOATIME == 0)
	fs.handleRead(h)
}

// handleRead records a read by a request that carries no flags.
func (fs *fileSystem) handleRead(h *handle) {
	if m := fs.mounted.last(); m.keepsAtime() && h.reads.Load() {
		fs.c.Accessed(h.f.Ino(), m.strictatime)
	}
}

func (fs *fileSystem) dirRead(h *handle, flags uint32) {
	if !fs.mounted.refresh().nodiratime {
		fs.fileRead(h, flags)
	}
}

func (fs *fileSystem) linkRead(ino wire.Ino) {
	if m := fs.mounted.refresh(); m.keepsAtime() {
		fs.c.Accessed(ino, m.strictatime)
	}
}

// revalidated records the GETATTR of an open file, unless it precedes an lseek() and not a read().
func (fs *fileSystem) revalidated(h *handle, seeks func() bool) {
	m := fs.mounted.last()
	if m.keepsAtime() && h.reads.Load() && !h.f.Direct && fs.c.AtimeMayMove(h.f, m.strictatime) && !seeks() {
		fs.c.AccessedIfCached(h.f, false, m.strictatime)
	}
}
