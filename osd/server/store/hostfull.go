package store

import (
	"errors"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/crashdisk"
)

// The files of a store are sparse, and its host's file system may be full before they are. Then
// Space says so, early enough for those who ask before they write; and what is on its way all
// the same waits for room instead of ending the store, as deletes, on this or another OSD or by
// the host's people, will make some.

// hostReserve is what is left to the log and the metadata, which grow on deletes too.
const hostReserve = 64 << 20

// dataPerMetaByte is how much data in large objects a byte of meta.db describes.
const dataPerMetaByte = 512

const hostEvery = 200 * time.Millisecond // between two looks

// host is the file system that the store's directory is in.
type host struct {
	dir     string
	at      atomic.Int64 // of the last look
	free    atomic.Uint64
	spare   atomic.Uint64 // what deletes may use of the host, at the last look
	leaving chan struct{} // closed: nobody waits any more
	once    sync.Once
	waited  atomic.Uint64 // Counters.HostFull
	lastAt  atomic.Int64  // of the newest of them

	ballast  ballast
	tight    atomic.Bool // nearly full: writes draw on the ballast
	metaOnly bool        // the data is on a raw device
}

// room is what the host has for the block file; more than any disk has where that is not known.
func (h *host) room() uint64 {
	now := time.Now().UnixNano()
	if last := h.at.Load(); (last == 0 || now-last >= int64(hostEvery)) && h.at.CompareAndSwap(last, now) {
		h.free.Store(h.look())
	}
	return h.free.Load()
}

// short reports whether the host had only its reserve left at the last look.
func (h *host) short() bool { return h.free.Load() == 0 }

func (h *host) look() uint64 {
	free, reserve, ok := h.statfs()
	if !ok {
		return 1 << 62
	}
	free += h.ballast.bytes.Load()
	h.spare.Store(excess(free, reserve/4)) // the rest is for meta.db
	room := excess(free, reserve)
	if h.metaOnly {
		return min(room, maxStoreBytes) * dataPerMetaByte
	}
	return room
}

// statfs returns the host's free bytes and how many of them to leave alone, if it has a size.
func (h *host) statfs() (free, reserve uint64, ok bool) {
	var st unix.Statfs_t
	if h.dir == "" || unix.Statfs(h.dir, &st) != nil || st.Blocks == 0 {
		return 0, 0, false
	}
	// A small file system has a small reserve: a quarter at most.
	free, reserve = st.Bavail*uint64(st.Bsize), min(hostReserve, st.Blocks*uint64(st.Bsize)/4)
	h.tight.Store(free < reserve/2)
	return free, reserve, true
}

func noRoom(err error) bool { return errors.Is(err, syscall.ENOSPC) || errors.Is(err, syscall.EDQUOT) }

// waits reports whether err is lack of room, after a while; false also when the store is closing.
func (h *host) waits(err error) bool {
	if !noRoom(err) {
		return false
	}
	if h.tight.Store(true); h.ballast.release(ballastStep) {
		return true
	}
	h.waited.Add(1)
	h.lastAt.Store(time.Now().UnixNano())
	select {
	case <-h.leaving:
		return false
	case <-time.After(hostEvery):
		return true
	}
}

// HostFull says when a write last found no room on the host; the zero time: never.
func (s *Store) HostFull() (at time.Time) {
	if ns := s.host.lastAt.Load(); ns != 0 {
		at = time.Unix(0, ns)
	}
	return at
}

// StopWaiting ends the wait for room: from now on a write that finds none ends the store, whose
// Close needs it. For who is about to close it, and may not come so far while others wait.
func (s *Store) StopWaiting() { s.host.leave() }

func (h *host) leave() { h.once.Do(func() { close(h.leaving) }) }

// patientFile is a file whose writes wait for room. A sync does not: what it could not write the
// system has forgotten, and the next one would succeed without it.
type patientFile struct {
	crashdisk.File
	h      *host
	sparse bool
}

func (f patientFile) WriteAt(p []byte, off int64) (n int, err error) {
	if f.sparse && f.h.tight.Load() {
		// In advance, so as not to take what another OSD on this file system has just released.
		f.h.ballast.release(uint64(len(p)))
	}
	for {
		if n, err = f.File.WriteAt(p, off); err == nil || !f.h.waits(err) {
			return n, err
		}
	}
}
