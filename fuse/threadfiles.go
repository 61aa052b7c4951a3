package fuse

import (
	"strconv"
	"sync"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/quick"
)

// threadFiles keeps one file of /proc/PID open for the threads that were looked at last, because opening
// it costs twice as much as reading it. A thread's id selects its slot.
type threadFiles struct {
	name  string
	slots [32]threadFile
}

type threadFile struct {
	mu     sync.Mutex
	thread uint32 // 0: the slot is empty
	fd     int
}

var (
	callFiles  = threadFiles{name: "syscall"}
	stackFiles = threadFiles{name: "stack"}
)

// read reads the start of a thread's file into b.
func (files *threadFiles) read(thread uint32, b []byte) (int, error) {
	f := &files.slots[thread%uint32(len(files.slots))]
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.thread == thread {
		// An error may be that of an earlier thread with the same id.
		if n, err := quick.ReadStart(f.fd, b); err == nil {
			return n, nil
		}
	}
	fd, err := unix.Open("/proc/"+strconv.Itoa(int(thread))+"/"+files.name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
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
