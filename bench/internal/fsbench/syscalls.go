package fsbench

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"golang.org/x/sys/unix"
)

// Timed operations use raw system calls, because package os adds calls of its own.

const createNew = unix.O_CREAT | unix.O_EXCL | unix.O_WRONLY

// retry repeats a call that a signal of the Go runtime has interrupted.
func retry(call func() error) error {
	for {
		if err := call(); err != unix.EINTR {
			return err
		}
	}
}

func open(path string, flags int) (fd int, err error) {
	err = retry(func() error {
		fd, err = unix.Open(path, flags|unix.O_CLOEXEC, 0o644)
		return err
	})
	if err != nil {
		return -1, fmt.Errorf("open %s: %w", path, err)
	}
	return fd, nil
}

// closeInto closes fd and adds a failure to *err.
func closeInto(err *error, fd int) { *err = errors.Join(*err, unix.Close(fd)) }

func withFile(path string, flags int, use func(fd int) error) (err error) {
	fd, err := open(path, flags)
	if err != nil {
		return err
	}
	defer closeInto(&err, fd)
	return use(fd)
}

func touch(path string) error { return withFile(path, createNew, func(int) error { return nil }) }
func openClose(path string) error {
	return withFile(path, unix.O_RDONLY, func(int) error { return nil })
}
func lstat(path string) error      { return retry(func() error { return unix.Lstat(path, &unix.Stat_t{}) }) }
func mkdir(path string) error      { return retry(func() error { return unix.Mkdir(path, 0o755) }) }
func rmdir(path string) error      { return retry(func() error { return unix.Rmdir(path) }) }
func unlink(path string) error     { return retry(func() error { return unix.Unlink(path) }) }
func rename(from, to string) error { return retry(func() error { return unix.Rename(from, to) }) }
func fsync(fd int) error           { return retry(func() error { return unix.Fsync(fd) }) }

// syncfs flushes the kernel's dirty pages. FUSE does not pass it on to the file system.
func syncfs(dir string) error { return withFile(dir, unix.O_RDONLY, unix.Syncfs) }

var errShort = errors.New("short read or write")

func transfer(want int, call func() (int, error)) error {
	return retry(func() error {
		n, err := call()
		if err == nil && n != want {
			return errShort
		}
		return err
	})
}

func write(fd int, p []byte) error {
	return transfer(len(p), func() (int, error) { return unix.Write(fd, p) })
}

func pwrite(fd int, p []byte, off int64) error {
	return transfer(len(p), func() (int, error) { return unix.Pwrite(fd, p, off) })
}

func pread(fd int, p []byte, off int64) error {
	return transfer(len(p), func() (int, error) { return unix.Pread(fd, p, off) })
}

func writeSync(fd int, p []byte) error {
	if err := write(fd, p); err != nil {
		return err
	}
	return fsync(fd)
}

func exists(path string) (bool, error) {
	err := lstat(path)
	if err == unix.ENOENT {
		return false, nil
	}
	return err == nil, err
}

// patience is how long a change may take to show on a weakly coherent file system.
const patience = 8 * time.Second

func waitFor(path string) error {
	for deadline := time.Now().Add(patience); time.Now().Before(deadline); time.Sleep(50 * time.Millisecond) {
		if ok, err := exists(path); ok || err != nil {
			return err
		}
	}
	return fmt.Errorf("%s did not appear within %v", path, patience)
}

// noise returns incompressible bytes.
func noise(n int) []byte {
	p := make([]byte, n)
	for i := range p {
		p[i] = byte(rand.Uint32())
	}
	return p
}
