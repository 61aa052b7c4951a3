package nofollow

import (
	"bytes"
	"encoding/binary"
	"errors"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/treewalk"
)

// listingBytes is how much of a directory is in memory at a time.
const listingBytes = 32 << 10

// List returns the next entries of a directory, and none at its end.
func (n *Node) List() ([]treewalk.Entry, error) {
	if err := n.MakeReadable(); err != nil {
		return nil, err
	}
	buffer := make([]byte, listingBytes)
	for {
		var size int
		err := Call("list", func() (err error) {
			size, err = unix.Getdents(n.FD, buffer)
			return err
		})
		if err != nil || size == 0 {
			return nil, err
		}
		if entries := parseListing(buffer[:size]); len(entries) > 0 {
			return entries, nil
		}
	}
}

func parseListing(buffer []byte) (entries []treewalk.Entry) {
	const typeShift = 12 // from d_type to the mode
	var layout unix.Dirent
	for len(buffer) > 0 {
		size := binary.NativeEndian.Uint16(buffer[unsafe.Offsetof(layout.Reclen):])
		padded := buffer[unsafe.Offsetof(layout.Name):size]
		if name := string(padded[:bytes.IndexByte(padded, 0)]); name != "." && name != ".." {
			entries = append(entries, treewalk.Entry{Name: name, Kind: uint32(buffer[unsafe.Offsetof(layout.Type)]) << typeShift})
		}
		buffer = buffer[size:]
	}
	return entries
}

// ErrSymlink refuses a path with a symbolic link in it.
var ErrSymlink = errors.New("it is a symbolic link, which is not followed: give the path without one")

// ErrOtherMount follows a mountpoint that a command leaves alone.
var ErrOtherMount = errors.New("another file system is mounted here")

// OpenDir opens a directory by a path that has no symbolic link.
func OpenDir(path string) (*Node, error) {
	if path == "" {
		return nil, unix.ENOENT
	}
	top, err := OpenAt(unix.AT_FDCWD, startOf(path), unix.O_PATH|unix.O_DIRECTORY, 0)
	if err != nil {
		return nil, err
	}
	defer top.Close()
	return top.Descend(Names(path))
}

// OpenBelow opens the inode of any type that some names lead to.
func (n *Node) OpenBelow(names []string) (*Node, error) {
	if len(names) == 0 {
		return n.Descend(nil)
	}
	parent, err := n.Descend(names[:len(names)-1])
	if err != nil {
		return nil, err
	}
	defer parent.Close()
	return parent.Open(names[len(names)-1], unix.O_PATH)
}

// Descend opens the directory that some names lead to.
func (n *Node) Descend(names []string) (*Node, error) { return n.descend(names, false) }

// DescendInMount is Descend for a caller that relies on a snapshot of n, which has nothing of other mounts.
func (n *Node) DescendInMount(names []string) (*Node, error) { return n.descend(names, true) }

func (n *Node) descend(names []string, inMount bool) (*Node, error) {
	if len(names) == 0 {
		return OpenAt(unix.AT_FDCWD, n.ProcPath(), unix.O_PATH|unix.O_DIRECTORY, 0)
	}
	at := n
	for _, name := range names {
		next, err := at.Open(name, unix.O_PATH)
		if err == nil && inMount && next.MountedIn(at) {
			next.Close()
			err = ErrOtherMount
		}
		if at != n {
			at.Close()
		}
		if err != nil {
			return nil, Wrap(name, err)
		}
		at = next
		if at.Kind() == unix.S_IFDIR {
			continue
		}
		at.Close()
		if at.Kind() == unix.S_IFLNK {
			return nil, Wrap(name, ErrSymlink)
		}
		return nil, Wrap(name, unix.ENOTDIR)
	}
	return at, nil
}
