package integration

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The kernel sends the READ while it still has the size that the unsynced data gave the file.
func TestAReadThatWaitsThroughACrashGetsNoZeros(t *testing.T) {
	const size = 20000
	s := newSurvivor(t, "-o", "restart")
	admin := startInterpreter(t, "/", "bash") // a later child would inherit the open files, and wait for the stopped mount
	// Each round has its own directory. A change to one that the evicted process has cached would wait for its validity.
	sh(t, s.other, "mkdir 0 1 2; sync .")
	for round := range 3 {
		old := s.process(t)
		path := fmt.Sprint(s.mnt, "/", round, "/f")
		writer, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE, 0o644) // beside O_RDWR, the read would simply fail
		must(t, err)
		_, err = writer.WriteString(strings.Repeat("x", size))
		must(t, err)
		f, err := os.Open(path)
		must(t, err)
		_, err = f.Stat()
		must(t, errors.Join(err, unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_DONTNEED)))

		must(t, syscall.Kill(old.PID, syscall.SIGSTOP))
		data, thread, done := make([]byte, size), make(chan int), make(chan error, 1)
		go func() {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			thread <- unix.Gettid()
			n, err := f.ReadAt(data, 0)
			data = data[:n]
			done <- err
		}()
		awaitPread(t, <-thread, done)
		admin(harness.Binary(t)+" blocklist add --conf "+s.Conf()+" "+old.Client, "ok")
		must(t, syscall.Kill(old.PID, syscall.SIGKILL))
		s.processAfter(t, old.Generation)

		if err := <-done; err != nil && !errors.Is(err, io.EOF) {
			t.Fatal(err)
		}
		if zeros := bytes.Count(data, []byte{0}); zeros > 0 {
			t.Errorf("%d of the %d bytes that were read are zero", zeros, len(data))
		}
		again, err := io.ReadAll(f)
		if err != nil || bytes.IndexByte(again, 0) >= 0 {
			t.Errorf("the next read has zeros among its %d bytes, or fails: %v", len(again), err)
		}
		expectErrno(t, "fsync of the lost data", writer.Sync(), syscall.EIO)
		expectErrno(t, "close of the lost data", writer.Close(), syscall.EIO)
		must(t, f.Close())
	}
	sh(t, s.mnt, "getfattr -n ceph.mount.accept_all .")
}

// awaitPread waits until a thread of the test sleeps in that call, or is done with it. A signal takes effect
// late, so the mount may still have answered.
func awaitPread(t *testing.T, thread int, done chan error) {
	testkit.Await(t, "a read that waits", func() bool {
		call, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/syscall", thread))
		must(t, err)
		return len(done) > 0 || strings.HasPrefix(string(call), fmt.Sprint(unix.SYS_PREAD64, " "))
	})
}
