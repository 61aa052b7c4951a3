package scale

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"

	"golang.org/x/sys/unix"
)

// The rows use plain descriptors and system calls, because package os adds calls of its own.

func file(dir string, i int) string { return fmt.Sprintf("%s/f%07d", dir, i) }

// shuffled returns 0 to n-1 in an order that is the same in every run.
func shuffled(n int) []int { return rand.New(rand.NewPCG(1, uint64(n))).Perm(n) }

func open(path string, flags int) (int, error) {
	return unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
}

// withFile opens path, calls use and closes it.
func withFile(path string, flags int, use func(fd int) error) error {
	fd, err := open(path, flags)
	if err != nil {
		return err
	}
	return errors.Join(use(fd), unix.Close(fd))
}

func openAndClose(path string, flags int) error {
	return withFile(path, flags, func(int) error { return nil })
}

func create(path string) error { return openAndClose(path, unix.O_CREAT|unix.O_EXCL|unix.O_WRONLY) }

func stat(path string) error { return unix.Stat(path, new(unix.Stat_t)) }

// chmod sets a mode that differs from that of call i-1.
func chmod(path string, i int) error { return unix.Chmod(path, 0o600|uint32(i%2)<<5) }

func writeAt(fd int, data []byte, offset int64) error {
	n, err := unix.Pwrite(fd, data, offset)
	return errors.Join(err, expect("bytes written", n, len(data)))
}

// list reads a directory that must have n entries.
func list(dir string, n int) error {
	entries, err := os.ReadDir(dir)
	return errors.Join(err, expect("entries", len(entries), n))
}

// lockByte sets or, with F_UNLCK, removes an fcntl lock on one byte.
func lockByte(fd int, kind int16, offset int) error {
	return unix.FcntlFlock(uintptr(fd), unix.F_OFD_SETLK, &unix.Flock_t{Type: kind, Start: int64(offset), Len: 1})
}

func expect[T comparable](what string, got, want T) error {
	if got != want {
		return fmt.Errorf("%s: got %v, want %v", what, got, want)
	}
	return nil
}
