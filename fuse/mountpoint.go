package fuse

import (
	"errors"
	"fmt"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/fuse/guard"
)

// ErrDetached means that the mountpoint leads to another file system. The mount was detached or
// moved, or another one covers it.
var ErrDetached = errors.New("the mountpoint leads to another file system")

// mountpoint is where a file system was mounted. Anything may be mounted there later, so every use
// of the path checks the device number.
type mountpoint struct {
	dir string
	dev uint64
}

// open returns an O_PATH descriptor of the mount's root. It sends the mount no request.
func (m *mountpoint) open() (int, error) {
	fd, dev, err := guard.OpenRoot(m.dir)
	if errors.Is(err, unix.ENOENT) {
		return -1, fmt.Errorf("%w: %w", ErrDetached, err)
	}
	if err == nil && dev != m.dev {
		return -1, errors.Join(fmt.Errorf("%s: %w", m.dir, ErrDetached), unix.Close(fd))
	}
	return fd, err
}

// identify records the device number of what has just been mounted.
func (m *mountpoint) identify() error {
	fd, dev, err := guard.OpenRoot(m.dir)
	if err != nil {
		return err
	}
	m.dev = dev
	return unix.Close(fd)
}

// unmount removes the mount, and no other one at its path.
func (m *mountpoint) unmount(lazy bool) error {
	fd, err := m.open()
	if err != nil {
		return err
	}
	if err := unix.Close(fd); err != nil { // it would make the mount busy
		return err
	}
	return unmount(m.dir, lazy)
}

// connected reports whether the FUSE connection lives. Until it ends, no other file system can get
// the mount's device number.
func (d *device) connected() (alive bool) {
	err := d.conn.Control(func(fd uintptr) {
		n, err := unix.Poll([]unix.PollFd{{Fd: int32(fd)}}, 0)
		alive = err != nil || n == 0
	})
	return err == nil && alive
}
