package fuse

import (
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/quick"
)

// callFiles keeps /proc/PID/syscall open for the threads that were looked at last, because opening it
// costs twice as much as reading it. A thread's id selects its slot.
var callFiles [32]callFile

type callFile struct {
	mu     sync.Mutex
	thread uint32 // 0: the slot is empty
	fd     int
}

// readCallFile reads the /proc/PID/syscall of a thread into b.
func readCallFile(thread uint32, b []byte) (int, error) {
	f := &callFiles[thread%uint32(len(callFiles))]
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.thread == thread {
		// An error may be that of an earlier thread with the same id.
		if n, err := quick.ReadStart(f.fd, b); err == nil {
			return n, nil
		}
	}
	fd, err := unix.Open("/proc/"+strconv.Itoa(int(thread))+"/syscall", unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	old, occupied := f.fd, f.thread != 0
	f.thread, f.fd = thread, fd
	if occupied {
		if err := unix.Close(old); err != nil {
			return 0, err
		}
	}
	return unix.Pread(fd, b, 0)
}
