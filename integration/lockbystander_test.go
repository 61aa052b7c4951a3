package integration

import (
	"errors"
	"fmt"
	"io"
	"os"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// The stopped host is resumed only after the locks. Had they waited, it would have been evicted and
// its buffered records lost.
func TestLockWaitsForNoStoppedHost(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mounts := hostPair{c.Mount(), c.Mount()}
	lock := int(openUntilEnd(t, mkdir(t, mounts[0]+"/private")+"/lock", os.O_RDWR).Fd())
	mkdir(t, mounts[0]+"/logs")
	var logs []*os.File
	for name, lose := range nameLosses {
		path := mounts.join("logs/" + name)
		ours, theirs := openUntilEnd(t, path[0], os.O_WRONLY|os.O_APPEND), openUntilEnd(t, path[1], os.O_WRONLY|os.O_APPEND)
		logs = append(logs, ours)
		must(t, lose(path))
		for _, f := range []*os.File{ours, theirs} {
			_, err := f.WriteString("record\n")
			must(t, err)
		}
	}
	table := mounts.join("logs/table")
	const half = 8 << 20
	must(t, os.WriteFile(table[0], []byte(strings.Repeat("a", 2*half)), 0o644))
	mapped := openUntilEnd(t, table[0], os.O_RDONLY)
	pages, err := unix.Mmap(int(mapped.Fd()), 0, 2*half, unix.PROT_READ, unix.MAP_SHARED)
	must(t, err)
	defer func() { must(t, unix.Munmap(pages)) }()
	if pages[half] != 'a' {
		t.Fatalf("the mapping shows %q at first", pages[half])
	}
	writer := openUntilEnd(t, table[1], os.O_WRONLY)
	must(t, writer.Truncate(2*half)) // takes the reader's caps
	_, err = writer.WriteAt([]byte("b"), half)
	must(t, err)

	other := mountPID(t, c, mounts[1])
	sigstop(t, other)
	resume := sync.OnceFunc(func() { must(t, syscall.Kill(other, syscall.SIGCONT)) })
	defer resume()
	must(t, unix.Madvise(pages[:4096], unix.MADV_WILLNEED)) // a READ that may wait for the stopped host
	for range 3 {
		must(t, errors.Join(unix.Flock(lock, unix.LOCK_UN), unix.Flock(lock, unix.LOCK_EX|unix.LOCK_NB)))
	}
	var appends errgroup.Group
	started := make(chan int)
	for _, log := range logs {
		appends.Go(func() error {
			runtime.LockOSThread()
			defer runtime.UnlockOSThread()
			started <- unix.Gettid()
			if _, err := log.WriteString("record\n"); err != nil {
				return err
			}
			if at, err := log.Seek(0, io.SeekCurrent); err != nil || at != 21 {
				return fmt.Errorf("the third record of %s leaves position %d, %v; want 21", log.Name(), at, err)
			}
			return nil
		})
		thread := <-started
		testkit.Await(t, "the append waits or is done", func() bool {
			call, err := os.ReadFile(fmt.Sprintf("/proc/self/task/%d/syscall", thread))
			return err != nil || !strings.HasPrefix(string(call), "running")
		})
	}
	resume()
	must(t, appends.Wait())
	if pages[half] != 'b' {
		t.Errorf("after the lock the mapping shows %q, want the other host's write", pages[half])
	}
}

// A lock must refresh the files that other hosts have changed (P4), but no others.
func TestLockCostsNothingForUnchangedFiles(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mounts := hostPair{c.Mount(), c.Mount()}
	lock := int(openUntilEnd(t, mkdir(t, mounts[0]+"/private")+"/lock", os.O_RDWR).Fd())
	var logs [][2]*os.File
	for i := range 50 {
		path := mounts.join(fmt.Sprint("log", i))
		logs = append(logs, [2]*os.File{openUntilEnd(t, path[0], os.O_WRONLY|os.O_APPEND), openUntilEnd(t, path[1], os.O_WRONLY|os.O_APPEND)})
	}
	appendTo := func(f *os.File) int64 {
		_, err := f.WriteString("x")
		must(t, err)
		at, err := f.Seek(0, io.SeekCurrent)
		must(t, err)
		return at
	}
	for _, log := range logs {
		appendTo(log[0])
		appendTo(log[1])
	}
	getattrsOfALock := func() int {
		count := func() int {
			return mountCounter(t, c, "mds.a", "capstan_mds_request_duration_seconds_count", `"getattr"`)
		}
		before := count()
		must(t, errors.Join(unix.Flock(lock, unix.LOCK_UN), unix.Flock(lock, unix.LOCK_EX)))
		return count() - before
	}
	if getattrsOfALock() == 0 {
		t.Fatal("the first lock has refreshed nothing")
	}
	for round := range int64(5) {
		appendTo(logs[7][1])
		if n := getattrsOfALock(); n > 1 {
			t.Errorf("round %d: %d getattrs after a change of one file", round, n)
		}
		if at := appendTo(logs[7][0]); at != 2*round+4 {
			t.Errorf("round %d: the append leaves position %d, want %d", round, at, 2*round+4)
		}
	}
}
