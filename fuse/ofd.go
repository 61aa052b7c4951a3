package fuse

import (
	"bytes"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// isOFD reports whether the owner of a blocking range lock is an open file description. The request
// does not say (F14), so the thread's system call is read, once for each owner.
func (h *handle) isOFD(owner uint64, thread uint32) bool {
	h.mu.Lock()
	ofd, known := h.ofd[owner]
	h.mu.Unlock()
	if known {
		return ofd
	}
	line, running := readCall(thread)
	for pause := 20 * time.Microsecond; running && pause < time.Second; pause *= 2 {
		time.Sleep(pause) // it has sent the request and is about to sleep
		line, running = readCall(thread)
	}
	if running {
		return false
	}
	if isCall(line, []int{unix.SYS_FCNTL}) {
		command, err := strconv.ParseUint(string(bytes.Fields(line)[2]), 0, 64)
		ofd = err == nil && uint32(command) == unix.F_OFD_SETLKW
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.ofd == nil {
		h.ofd = map[uint64]bool{}
	}
	h.ofd[owner] = ofd
	return ofd
}
