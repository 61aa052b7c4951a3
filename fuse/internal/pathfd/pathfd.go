// Package pathfd has the system calls with which the mount process reaches inodes of its own mount. They use
// O_PATH descriptors, for which the kernel sends no OPEN.
package pathfd

import (
	"errors"
	"strconv"

	"golang.org/x/sys/unix"
)

// Open looks a name up. It follows no symlink and enters no other mount.
func Open(dir int, name string) (int, error) {
	const flags = unix.O_PATH | unix.O_NOFOLLOW | unix.O_CLOEXEC
	fd, err := unix.Openat2(dir, name, &unix.OpenHow{Flags: flags, Resolve: unix.RESOLVE_NO_XDEV})
	if errors.Is(err, unix.ENOSYS) { // before Linux 5.6
		return unix.Openat(dir, name, flags, 0)
	}
	return fd, err
}

// Close closes such a descriptor, which has nothing to flush.
func Close(fd int) { _ = unix.Close(fd) }

// Name is a path for the system calls that take no such descriptor.
func Name(fd int) string { return "/proc/self/fd/" + strconv.Itoa(fd) }

// CachedStat sends no request.
func CachedStat(fd int) (x unix.Statx_t, err error) {
	err = unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, unix.STATX_BASIC_STATS, &x)
	return x, err
}
