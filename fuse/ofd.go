package fuse

import "github.com/capstan-fs/capstan/fuse/internal/thread"

// isOFD reports whether the owner of a range lock is an open file description. The request
// does not say (F14), so the thread's system call is read, once for each owner.
func (h *handle) isOFD(owner uint64, caller uint32) bool {
	h.mu.Lock()
	ofd, known := h.ofd[owner]
	h.mu.Unlock()
	if known {
		return ofd
	}
	ofd, final := thread.WaitsForOFDLock(caller)
	if !final {
		return false
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ofd == nil {
		h.ofd = map[uint64]bool{}
	}
	h.ofd[owner] = ofd
	return ofd
}
