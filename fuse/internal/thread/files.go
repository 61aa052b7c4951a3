package thread

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/quick"
)

// Before Linux 5.7, and so in RHEL up to 8.5, reading a thread's files syscall and stack takes a mutex that
// its execve holds during the walk of the path. That walk waits for the mount. On such a kernel another
// goroutine reads, and the request goes on without the result after execPatience.
//
// The only probe would be that deadlock, so the kernel's version decides. A wrong guess costs only time.
const execPatience = 20 * time.Millisecond

var errInExec = errors.New("the thread may be in execve")

var execBlocksReads = sync.OnceValue(func() bool {
	var system unix.Utsname
	return unix.Uname(&system) != nil || isBefore(unix.ByteSliceToString(system.Release[:]), 5, 7)
})

// isBefore is true for a release that it cannot parse.
func isBefore(release string, major, minor int) bool {
	var a, b int
	_, err := fmt.Sscanf(release, "%d.%d", &a, &b)
	return err != nil || a < major || a == major && b < minor
}

// files keeps one file of /proc/PID open for the threads that were looked at last, because opening it
// costs twice as much as reading it. A thread's id selects its slot.
type files struct {
	name  string
	slots [32]slot
}

type slot struct {
	mu     sync.Mutex
	thread uint32 // 0: the slot is empty
	fd     int
}

var (
	callFiles  = files{name: "syscall"}
	stackFiles = files{name: "stack"}
)

// read returns up to limit bytes from the start of a thread's file.
func (f *files) read(thread uint32, limit int) ([]byte, error) {
	if execBlocksReads() {
		return readUnlessBlocked(dirOf(thread)+"/"+f.name, limit)
	}
	s, b := &f.slots[thread%uint32(len(f.slots))], make([]byte, limit)
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.thread == thread {
		// An error may be that of an earlier thread with the same id.
		if n, err := quick.ReadStart(s.fd, b); err == nil {
			return b[:n], nil
		}
	}
	fd, err := unix.Open(dirOf(thread)+"/"+f.name, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	old, occupied := s.fd, s.thread != 0
	s.thread, s.fd = thread, fd
	if occupied {
		if err := unix.Close(old); err != nil {
			return nil, err
		}
	}
	n, err := unix.Pread(fd, b, 0)
	return b[:max(n, 0)], err
}

// beingRead has the paths that readUnlessBlocked is reading. So an execve holds up at most one read of each
// file, and its further requests do not wait.
var beingRead sync.Map

func readUnlessBlocked(path string, limit int) ([]byte, error) {
	if _, blocked := beingRead.LoadOrStore(path, true); blocked {
		return nil, errInExec
	}
	type result struct {
		content []byte
		err     error
	}
	done := make(chan result, 1)
	go func() {
		content, err := readStart(path, limit)
		beingRead.Delete(path)
		done <- result{content, err}
	}()
	select {
	case r := <-done:
		return r.content, r.err
	case <-time.After(execPatience):
		return nil, errInExec
	}
}

func readStart(path string, limit int) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	b := make([]byte, limit)
	n, err := unix.Read(fd, b)
	return b[:max(n, 0)], errors.Join(err, unix.Close(fd))
}
