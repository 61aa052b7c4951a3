package fuse

import (
	"encoding/binary"
	"math"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"
)

// After the loss of a lock, a probe copies other programs' descriptors and asks for the handle and the
// lock owner of each. See client/internal/holders/probe.go. The client may be locked meanwhile, so nothing
// here calls it.

const handleIoctl = 0x8008ca20 // _IOR(0xca, 0x20, uint64)

// asksForHandle reports whether an IOCTL request is that of a probe.
func asksForHandle(req []byte) bool {
	return len(req) >= inHeader+16 && binary.NativeEndian.Uint32(req[inHeader+12:]) == handleIoctl
}

// tellProbe answers handleIoctl.
func (h *handle) tellProbe(thread uint32, buf []byte) fuse.Status {
	if len(buf) < 8 || thread == 0 {
		return fuse.EINVAL
	}
	binary.NativeEndian.PutUint64(buf, h.fh)
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.probes == nil {
		h.probes = map[uint32]int{}
	}
	h.probes[thread]++
	return fuse.OK
}

// isProbedBy reports whether a thread has asked for the handle, and has not closed its copy yet.
func (h *handle) isProbedBy(thread uint32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.probes[thread] > 0
}

// ownerAsRange answers a probe's GETLK with the owner that the request names. An offset has only 63 bits, so the
// start carries the upper half, and the distance to the end the lower.
func ownerAsRange(owner uint64) fuse.FileLock {
	start := owner >> 32
	return fuse.FileLock{Typ: syscall.F_WRLCK, Start: start, End: start + owner&math.MaxUint32}
}

// endsProbe reports whether a FLUSH is that of a probe's copy. It must not use up an error that is meant for a program.
func (h *handle) endsProbe(thread uint32) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.probes[thread] == 0 {
		return false
	}
	if h.probes[thread]--; h.probes[thread] == 0 {
		delete(h.probes, thread)
	}
	h.closed = true // the copy may have been the last descriptor
	return true
}
