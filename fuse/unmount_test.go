package fuse_test

import (
	"errors"
	"fmt"
	"os"
	"regexp"
	"runtime"
	"strings"
	"testing"
	"time"

	raw "github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit"
)

// What a FUSE daemon can learn of unmounts and syncs (docs/internals/kernel.md, F13, U1, U2).

func (r *recorder) StatFs(<-chan struct{}, *raw.InHeader, *raw.StatfsOut) raw.Status {
	if r.onStatfs != nil {
		r.onStatfs()
	}
	return r.note("STATFS")
}

// startCall runs a system call on a thread of its own.
func startCall(call func() error) (thread int, result <-chan error) {
	started, done := make(chan int), make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		started <- unix.Gettid()
		done <- call()
	}()
	return <-started, done
}

// awaitLockWait returns when a thread sleeps uninterruptibly, as it does for a lock of the kernel.
func awaitLockWait(t *testing.T, thread int, result <-chan error) {
	t.Helper()
	for asleep := 0; asleep < 20; asleep++ {
		select {
		case err := <-result:
			t.Fatalf("the call did not wait, and returned %v", err)
		case <-time.After(5 * time.Millisecond):
		}
		stat, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/stat", thread))
		must(t, err)
		if !strings.Contains(string(stat), ") D ") {
			asleep = 0
		}
	}
}

func TestFactF13SyncfsSendsNoRequest(t *testing.T) {
	r := runRecorder(t, &recorder{})
	fd := r.open(t, unix.O_RDWR)
	_, err := unix.Write(fd, []byte("x"))
	must(t, err)
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	r.forgetRequests()
	must(t, unix.Syncfs(fd))
	expect(t, "requests of any kind during syncfs", r.requestsOf(unix.Gettid()), 0)
	must(t, unix.Fstatfs(fd, new(unix.Statfs_t)))
	expect(t, "and with a statfs", r.requestsOf(unix.Gettid()), 1)
}

// Nor can a daemon delay syncfs by the write-back of a page that it keeps dirty.
func TestFactF13SyncfsWaitsForNoWriteBack(t *testing.T) {
	var host unix.Utsname
	must(t, unix.Uname(&host))
	if regexp.MustCompile(`^6\.1[678]\.`).Match(host.Release[:]) {
		t.Skip("kernels from 6.16 to 6.18 may wait for write-back")
	}
	reply := make(chan struct{})
	r := runRecorder(t, &recorder{onWrite: func() { <-reply }})
	fd := r.open(t, unix.O_RDWR)
	page, err := unix.Mmap(fd, 0, 4096, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_SHARED)
	must(t, err)
	defer func() {
		close(reply)
		// munmap would write the page back under the lock of this process's memory, which the server needs.
		must(t, errors.Join(unix.Msync(page, unix.MS_SYNC), unix.Munmap(page)))
	}()
	_, err = unix.Pread(fd, make([]byte, 8192), 0)
	must(t, err)
	page[0]++
	_, synced := startCall(func() error { return unix.Syncfs(fd) })
	testkit.Await(t, "the end of syncfs", func() bool { return len(synced) > 0 })
	must(t, <-synced)
}

func TestFactU1UnmountWaitsForAParkedUstat(t *testing.T) {
	if errors.Is(unix.Ustat(0, new(unix.Ustat_t)), unix.ENOSYS) {
		t.Skip("this architecture has no ustat")
	}
	arrived, reply := make(chan struct{}, 2), make(chan struct{})
	r := runRecorder(t, &recorder{onStatfs: func() { arrived <- struct{}{}; <-reply }})
	var st unix.Stat_t
	must(t, unix.Stat(r.dir, &st))
	ustat := func() error { return unix.Ustat(int(st.Dev), new(unix.Ustat_t)) }
	_, first := startCall(ustat)
	<-arrived
	thread, unmounted := startCall(func() error { return unix.Unmount(r.dir, 0) })
	awaitLockWait(t, thread, unmounted)
	thread, second := startCall(ustat)
	awaitLockWait(t, thread, second)
	expect(t, "U2: requests of a ustat behind the unmount", len(arrived), 0)
	close(reply)
	must(t, errors.Join(<-first, <-unmounted))
	expect(t, "the second ustat", <-second, error(unix.EINVAL))
}

// While an append waits for the inode's lock it sends nothing. With P4, a daemon therefore cannot
// put off the refresh of a changed file until its next use.
func TestFactP4AppendWaitsForTheInodeWithoutARequest(t *testing.T) {
	arrived, reply := make(chan struct{}, 2), make(chan struct{})
	r := runRecorder(t, &recorder{openFlags: raw.FOPEN_DIRECT_IO, onWrite: func() { arrived <- struct{}{}; <-reply }})
	holder, appender := r.open(t, unix.O_WRONLY|unix.O_APPEND), r.open(t, unix.O_WRONLY|unix.O_APPEND)
	_, first := startCall(func() error { _, err := unix.Write(holder, []byte("x")); return err })
	<-arrived
	r.forgetRequests()
	thread, second := startCall(func() error { _, err := unix.Write(appender, []byte("x")); return err })
	awaitLockWait(t, thread, second)
	expect(t, "requests of any kind from the waiting append", r.requestsOf(thread), 0)
	close(reply)
	must(t, errors.Join(<-first, <-second))
}
