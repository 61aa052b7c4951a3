package treecopy

import (
	"fmt"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// node is an open inode of either tree.
type node struct {
	fd       int
	pathOnly bool // opened with O_PATH, which costs a network file system no request
	unix.Stat_t
}

type inodeID struct{ Dev, Ino uint64 }

// call names a system call in its error. It repeats the call after EINTR, which some FUSE file systems
// return for the signals of Go's runtime.
func call(name string, f func() error) error {
	for {
		if err := f(); err != unix.EINTR {
			return wrap(name, err)
		}
	}
}

// inSource and inDestination say in which tree an error arose.
func inSource(err error) error      { return wrap("source", err) }
func inDestination(err error) error { return wrap("destination", err) }

func wrap(context string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", printable.Escape(context), err)
}

func openAt(dirfd int, name string, flags int, mode uint32) (*node, error) {
	n := &node{pathOnly: flags&unix.O_PATH != 0}
	err := call("open", func() (err error) {
		n.fd, err = unix.Openat(dirfd, name, flags|unix.O_CLOEXEC|unix.O_NOCTTY, mode)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := n.stat(); err != nil {
		n.close()
		return nil, err
	}
	return n, nil
}

// open opens an entry of a directory, and never the target of a symbolic link.
func (n *node) open(name string, flags int) (*node, error) {
	return openAt(n.fd, name, flags|unix.O_NOFOLLOW, 0)
}

// procPath leads to exactly this inode, even if it is a symbolic link. It serves the calls that refuse
// a descriptor with O_PATH.
func (n *node) procPath() string { return "/proc/self/fd/" + strconv.Itoa(n.fd) }

// makeReadable reopens a file or directory, without changing its access time if the caller may ask that.
func (n *node) makeReadable() error {
	if !n.pathOnly {
		return nil
	}
	return call("open", func() error {
		fd, err := unix.Open(n.procPath(), unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NOATIME, 0)
		if err == unix.EPERM {
			fd, err = unix.Open(n.procPath(), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		}
		if err == nil {
			n.close()
			n.fd, n.pathOnly = fd, false
		}
		return err
	})
}

// close is for a node that was not written through, which has no error to report.
func (n *node) close() { _ = unix.Close(n.fd) }

func (n *node) stat() error { return call("stat", func() error { return unix.Fstat(n.fd, &n.Stat_t) }) }

func (n *node) id() inodeID  { return inodeID{n.Dev, n.Ino} }
func (n *node) kind() uint32 { return n.Mode & unix.S_IFMT }
func (n *node) perm() uint32 { return n.Mode &^ unix.S_IFMT }

func (n *node) chmod(perm uint32) error {
	err := call("chmod", func() error {
		if n.pathOnly {
			return unix.Chmod(n.procPath(), perm)
		}
		return unix.Fchmod(n.fd, perm)
	})
	if err == nil {
		n.Mode = n.kind() | perm
	}
	return err
}

func (n *node) chown(uid, gid uint32) error {
	err := call("chown", func() error { return unix.Fchownat(n.fd, "", int(uid), int(gid), unix.AT_EMPTY_PATH) })
	if err == nil {
		n.Uid, n.Gid = uid, gid
	}
	return err
}

func (n *node) setTimes(atime, mtime unix.Timespec) error {
	times := [2]unix.Timespec{atime, mtime}
	return call("set times", func() error {
		if n.pathOnly {
			return unix.UtimesNanoAt(unix.AT_FDCWD, n.procPath(), times[:], 0)
		}
		// This is futimens, which x/sys lacks.
		if _, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(n.fd), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0); errno != 0 {
			return errno
		}
		return nil
	})
}

func (n *node) readlink() (target string, err error) {
	buffer := make([]byte, unix.PathMax)
	err = call("readlink", func() error {
		size, err := unix.Readlinkat(n.fd, "", buffer)
		target = string(buffer[:max(0, size)])
		return err
	})
	return target, err
}

func (n *node) unlink(name string) error {
	return call("unlink", func() error { return unix.Unlinkat(n.fd, name, 0) })
}

func (n *node) fsync() error {
	if err := n.makeReadable(); err != nil {
		return err
	}
	return call("fsync", func() error { return unix.Fsync(n.fd) })
}

// xattrMax is Linux's limit for a value, and for a list of names.
const xattrMax = 64 << 10

// readXattrs does without the usual call that asks for the size. It tries a small buffer first,
// because the kernel allocates as much as it is offered. Absent or unsupported xattrs are no error.
func readXattrs(name string, read func([]byte) (int, error)) (text string, found bool, err error) {
	err = call(name, func() error {
		buffer := make([]byte, 256)
		size, err := read(buffer)
		if err == unix.ERANGE {
			buffer = make([]byte, xattrMax)
			size, err = read(buffer)
		}
		switch err {
		case nil:
			text, found = string(buffer[:size]), true
		case unix.ENODATA, unix.EOPNOTSUPP:
			return nil
		}
		return err
	})
	return text, found, err
}

func (n *node) listXattrs() ([]string, error) {
	list, _, err := readXattrs("list xattrs", func(b []byte) (int, error) {
		if n.pathOnly {
			return unix.Listxattr(n.procPath(), b)
		}
		return unix.Flistxattr(n.fd, b)
	})
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 }), err
}

func (n *node) getXattr(name string) (value string, found bool, err error) {
	return readXattrs("get "+name, func(b []byte) (int, error) {
		if n.pathOnly {
			return unix.Getxattr(n.procPath(), name, b)
		}
		return unix.Fgetxattr(n.fd, name, b)
	})
}

func (n *node) setXattr(name, value string) error {
	return call("set "+name, func() error {
		if n.pathOnly {
			return unix.Setxattr(n.procPath(), name, []byte(value), 0)
		}
		return unix.Fsetxattr(n.fd, name, []byte(value), 0)
	})
}

func (n *node) removeXattr(name string) error {
	return call("remove "+name, func() error {
		if n.pathOnly {
			return unix.Removexattr(n.procPath(), name)
		}
		return unix.Fremovexattr(n.fd, name)
	})
}

func (n *node) statEntry(name string) (st unix.Stat_t, err error) {
	err = call("stat", func() error { return unix.Fstatat(n.fd, name, &st, unix.AT_SYMLINK_NOFOLLOW) })
	return st, err
}
