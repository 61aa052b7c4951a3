// Package nofollow works on open inodes. Every system call names one entry of an open directory, and
// follows no symbolic link. So the length of a path does not matter, and a user who changes a tree cannot
// lead a walk out of it.
package nofollow

import (
	"fmt"
	"strconv"
	"strings"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/printable"
)

// Node is an open inode.
type Node struct {
	FD       int
	pathOnly bool // opened with O_PATH, which costs a network file system no request
	unix.Stat_t
}

// ID tells inodes apart.
type ID struct{ Dev, Ino uint64 }

// Call names a system call in its error. It repeats the call after EINTR, which some FUSE file systems
// return for the signals of Go's runtime.
func Call(name string, f func() error) error {
	for {
		if err := f(); err != unix.EINTR {
			return Wrap(name, err)
		}
	}
}

// Wrap puts a text, which may be a user's, before an error that is not nil.
func Wrap(context string, err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("%s: %w", printable.Escape(context), err)
}

// OpenAt is openat(2) with the flags as given.
func OpenAt(dirfd int, name string, flags int, mode uint32) (*Node, error) {
	n := &Node{pathOnly: flags&unix.O_PATH != 0}
	err := Call("open", func() (err error) {
		n.FD, err = unix.Openat(dirfd, name, flags|unix.O_CLOEXEC|unix.O_NOCTTY, mode)
		return err
	})
	if err != nil {
		return nil, err
	}
	if err := n.Stat(); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// Open opens an entry of a directory, and never the target of a symbolic link.
func (n *Node) Open(name string, flags int) (*Node, error) {
	return OpenAt(n.FD, name, flags|unix.O_NOFOLLOW, 0)
}

// ProcPath leads to exactly this inode, even if it is a symbolic link. It serves the calls that refuse
// a descriptor with O_PATH.
func (n *Node) ProcPath() string { return "/proc/self/fd/" + strconv.Itoa(n.FD) }

// MakeReadable reopens a file or directory, without changing its access time if the caller may ask that.
func (n *Node) MakeReadable() error {
	if !n.pathOnly {
		return nil
	}
	return Call("open", func() error {
		fd, err := unix.Open(n.ProcPath(), unix.O_RDONLY|unix.O_CLOEXEC|unix.O_NOATIME, 0)
		if err == unix.EPERM {
			fd, err = unix.Open(n.ProcPath(), unix.O_RDONLY|unix.O_CLOEXEC, 0)
		}
		if err == nil {
			n.Close()
			n.FD, n.pathOnly = fd, false
		}
		return err
	})
}

// Close is for a node that was not written through, which has no error to report. It ignores nil.
func (n *Node) Close() {
	if n != nil {
		_ = unix.Close(n.FD)
	}
}

// Stat reads its attributes again.
func (n *Node) Stat() error { return Call("stat", func() error { return unix.Fstat(n.FD, &n.Stat_t) }) }

// ID identifies it.
func (n *Node) ID() ID { return ID{Dev: n.Dev, Ino: n.Ino} }

// MountedIn reports whether n, which was opened as an entry of parent, belongs to another mount. A bind mount may have
// the device of its parent, and kernels before 5.8 do not tell it apart.
func (n *Node) MountedIn(parent *Node) bool {
	var st unix.Statx_t
	told := unix.Statx(n.FD, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st) == nil
	// The files of an overlay may have the devices of its layers.
	return n.Dev != parent.Dev && n.Kind() == unix.S_IFDIR || told && st.Attributes&unix.STATX_ATTR_MOUNT_ROOT != 0
}

// Kind is the type in its mode.
func (n *Node) Kind() uint32 { return n.Mode & unix.S_IFMT }

// Perm is the rest.
func (n *Node) Perm() uint32 { return n.Mode &^ unix.S_IFMT }

// Chmod sets that.
func (n *Node) Chmod(perm uint32) error {
	err := Call("chmod", func() error {
		if n.pathOnly {
			return unix.Chmod(n.ProcPath(), perm)
		}
		return unix.Fchmod(n.FD, perm)
	})
	if err == nil {
		n.Mode = n.Kind() | perm
	}
	return err
}

// Chown sets its owners.
func (n *Node) Chown(uid, gid uint32) error {
	err := Call("chown", func() error { return unix.Fchownat(n.FD, "", int(uid), int(gid), unix.AT_EMPTY_PATH) })
	if err == nil {
		n.Uid, n.Gid = uid, gid
	}
	return err
}

// SetTimes sets its times.
func (n *Node) SetTimes(atime, mtime unix.Timespec) error {
	times := [2]unix.Timespec{atime, mtime}
	return Call("set times", func() error {
		if n.pathOnly {
			return unix.UtimesNanoAt(unix.AT_FDCWD, n.ProcPath(), times[:], 0)
		}
		// This is futimens, which x/sys lacks.
		if _, _, errno := unix.Syscall6(unix.SYS_UTIMENSAT, uintptr(n.FD), 0, uintptr(unsafe.Pointer(&times)), 0, 0, 0); errno != 0 {
			return errno
		}
		return nil
	})
}

// Readlink returns the target of a symbolic link.
func (n *Node) Readlink() (target string, err error) {
	buffer := make([]byte, unix.PathMax)
	err = Call("readlink", func() error {
		size, err := unix.Readlinkat(n.FD, "", buffer)
		target = string(buffer[:max(0, size)])
		return err
	})
	return target, err
}

// Unlink removes an entry.
func (n *Node) Unlink(name string) error {
	return Call("unlink", func() error { return unix.Unlinkat(n.FD, name, 0) })
}

// Fsync makes a file or directory durable.
func (n *Node) Fsync() error {
	if err := n.MakeReadable(); err != nil {
		return err
	}
	return Call("fsync", func() error { return unix.Fsync(n.FD) })
}

// xattrMax is Linux's limit for a value, and for a list of names.
const xattrMax = 64 << 10

// readXattrs does without the usual call that asks for the size. It tries a small buffer first,
// because the kernel allocates as much as it is offered. Absent or unsupported xattrs are no error.
func readXattrs(name string, read func([]byte) (int, error)) (text string, found bool, err error) {
	err = Call(name, func() error {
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

// ListXattrs returns their names.
func (n *Node) ListXattrs() ([]string, error) {
	list, _, err := readXattrs("list xattrs", func(b []byte) (int, error) {
		if n.pathOnly {
			return unix.Listxattr(n.ProcPath(), b)
		}
		return unix.Flistxattr(n.FD, b)
	})
	return strings.FieldsFunc(list, func(r rune) bool { return r == 0 }), err
}

// GetXattr reads one.
func (n *Node) GetXattr(name string) (value string, found bool, err error) {
	return readXattrs("get "+name, func(b []byte) (int, error) {
		if n.pathOnly {
			return unix.Getxattr(n.ProcPath(), name, b)
		}
		return unix.Fgetxattr(n.FD, name, b)
	})
}

// SetXattr sets one.
func (n *Node) SetXattr(name, value string) error {
	return Call("set "+name, func() error {
		if n.pathOnly {
			return unix.Setxattr(n.ProcPath(), name, []byte(value), 0)
		}
		return unix.Fsetxattr(n.FD, name, []byte(value), 0)
	})
}

// RemoveXattr removes one.
func (n *Node) RemoveXattr(name string) error {
	return Call("remove "+name, func() error {
		if n.pathOnly {
			return unix.Removexattr(n.ProcPath(), name)
		}
		return unix.Fremovexattr(n.FD, name)
	})
}

// StatEntry is lstat(2) of an entry.
func (n *Node) StatEntry(name string) (st unix.Stat_t, err error) {
	err = Call("stat", func() error { return unix.Fstatat(n.FD, name, &st, unix.AT_SYMLINK_NOFOLLOW) })
	return st, err
}

// Rmdir removes an empty subdirectory.
func (n *Node) Rmdir(name string) error {
	return Call("rmdir", func() error { return unix.Unlinkat(n.FD, name, unix.AT_REMOVEDIR) })
}
