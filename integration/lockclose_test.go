package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
)

// lockKinds take an exclusive lock of a whole file without waiting.
var lockKinds = map[string]func(fd int) error{
	"flock": func(fd int) error { return unix.Flock(fd, unix.LOCK_EX|unix.LOCK_NB) },
	"posix": func(fd int) error { return lockBytes(fd, unix.F_SETLK, 0, 0) },
	"ofd":   func(fd int) error { return lockBytes(fd, unix.F_OFD_SETLK, 0, 0) },
}

func lockBytes(fd, cmd int, start, length int64) error {
	return unix.FcntlFlock(uintptr(fd), cmd, &unix.Flock_t{Type: unix.F_WRLCK, Start: start, Len: length})
}

// withFD opens path, runs use and closes it.
func withFD(path string, flags int, use func(fd int) error) error {
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o600)
	if err != nil {
		return err
	}
	return errors.Join(use(fd), unix.Close(fd))
}

func keptFD(t *testing.T, path string, flags int) int {
	t.Helper()
	fd, err := unix.Open(path, flags|unix.O_CLOEXEC, 0o600)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Close(fd)) })
	return fd
}

func expectErrno(t *testing.T, what string, err error, want unix.Errno) {
	t.Helper()
	if errnoOf(err) != want || want == 0 && err != nil {
		t.Errorf("%s: got %v, want %v", what, err, want)
	}
}

// reopenRound locks and closes a file on one mount, does so again, and looks from another mount.
func reopenRound(here, there string, lock func(int) error) error {
	if err := withFD(here, unix.O_RDWR|unix.O_CREAT, lock); err != nil {
		return fmt.Errorf("first lock: %w", err)
	}
	return withFD(there, unix.O_RDWR, func(other int) error {
		err := errors.Join(withFD(here, unix.O_RDWR, lock), withFD(here, unix.O_RDWR, func(fd int) error {
			if err := lock(fd); err != nil {
				return err
			}
			if err := lock(other); !errors.Is(err, unix.EAGAIN) {
				return fmt.Errorf("a second exclusive lock got %v", err)
			}
			return nil
		}))
		if err != nil {
			return fmt.Errorf("after reopening: %w", err)
		}
		found := unix.Flock_t{Type: unix.F_WRLCK}
		if err := unix.FcntlFlock(uintptr(other), unix.F_GETLK, &found); err != nil || found.Type != unix.F_UNLCK {
			return fmt.Errorf("F_GETLK after the close: %+v, %v", found, err)
		}
		return lock(other)
	})
}

func TestFileLocksEndWithClose(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	a, b := c.Mount()+"/d/", c.Mount()+"/d/"
	mkdir(t, a)

	for kind, lock := range lockKinds {
		t.Run(kind, func(t *testing.T) {
			var wg sync.WaitGroup
			for worker := range 6 {
				wg.Go(func() {
					name := fmt.Sprint(kind, worker)
					for round := range 60 {
						if err := reopenRound(a+name, b+name, lock); err != nil {
							t.Errorf("round %d: %v", round, err)
							return
						}
					}
				})
			}
			wg.Wait()
		})
	}

	t.Run("readahead delays the release", func(t *testing.T) {
		const size = 8 << 20
		must(t, os.WriteFile(a+"large", make([]byte, size), 0o644))
		other := keptFD(t, b+"large", unix.O_RDONLY)
		for range 10 {
			must(t, withFD(a+"large", unix.O_RDONLY, func(fd int) error {
				return errors.Join(lockKinds["flock"](fd),
					unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED), unix.Fadvise(fd, 0, size, unix.FADV_WILLNEED))
			}))
			must(t, lockKinds["flock"](other))
			must(t, unix.Flock(other, unix.LOCK_UN))
		}
	})

	t.Run("a child keeps the lock until it exits", func(t *testing.T) {
		for round := range 20 {
			lock := lockKinds[[]string{"flock", "ofd"}[round%2]]
			name := fmt.Sprint("inherited", round)
			f, err := os.Create(a + name)
			must(t, err)
			other := keptFD(t, b+name, unix.O_RDWR)
			must(t, lock(int(f.Fd())))
			child := exec.Command("cat")
			child.ExtraFiles = []*os.File{f}
			stdin, err := child.StdinPipe()
			must(t, err)
			must(t, child.Start())
			must(t, f.Close())
			expectErrno(t, "while the child lives", lock(other), unix.EAGAIN)
			must(t, errors.Join(stdin.Close(), child.Wait()))
			expectErrno(t, "after its exit", lock(other), 0)
		}
	})

	t.Run("a waiter holds nothing", func(t *testing.T) {
		holder, waiter := keptFD(t, a+"free", unix.O_RDWR|unix.O_CREAT), keptFD(t, b+"free", unix.O_RDWR)
		must(t, lockBytes(holder, unix.F_SETLK, 0, 1))
		granted := make(chan error, 1)
		go func() { granted <- lockBytes(waiter, unix.F_SETLKW, 0, 4) }()
		time.Sleep(200 * time.Millisecond)
		expectErrno(t, "without waiting", lockBytes(holder, unix.F_SETLK, 1, 1), 0)
		expectErrno(t, "waiting", lockBytes(holder, unix.F_SETLKW, 2, 1), 0)
		// The holder waits for this request in a way that no rank can see.
		expectErrno(t, "another owner", withFD(b+"free", unix.O_RDWR, func(fd int) error {
			return lockBytes(fd, unix.F_OFD_SETLKW, 3, 1)
		}), 0)
		must(t, unix.FcntlFlock(uintptr(holder), unix.F_SETLK, &unix.Flock_t{Type: unix.F_UNLCK}))
		must(t, <-granted)
	})
}

// A rank that waited for the stopped mount would evict it and then grant the lock.
func TestAStoppedHolderDoesNotBlockANonBlockingLock(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1", "--ranks", "1"))
	a := c.Mount()
	pid := c.MountPIDs()[0]
	holder, other := keptFD(t, a+"/f", unix.O_RDONLY|unix.O_CREAT), keptFD(t, c.Mount()+"/f", unix.O_RDONLY)
	must(t, lockKinds["flock"](holder))
	sigstop(t, pid)
	defer func() { must(t, unix.Kill(pid, unix.SIGCONT)) }()
	for range 200 {
		expectErrno(t, "flock", lockKinds["flock"](other), unix.EAGAIN)
	}
}
