package nofollow

import (
	"errors"
	"os"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// maxLinks is Linux's limit for one path.
const maxLinks = 40

// ErrUsersLink keeps root from following a link that a user may have planted.
var ErrUsersLink = errors.New("a user controls this symbolic link, so it is not followed: give the path without it")

// Names splits a path.
func Names(path string) []string {
	return slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
}

// OpenTyped opens the directory at a path from a command line. For root it follows only the symbolic
// links that belong to root and lie in root's directories.
func OpenTyped(path string) (*Node, error) {
	dir, _, err := OpenTypedUntil(path, func(*Node, string) bool { return false })
	return dir, err
}

// OpenTypedUntil ends before the first name that stop accepts, and returns the names from that one on.
func OpenTypedUntil(path string, stop func(dir *Node, name string) bool) (dir *Node, rest []string, err error) {
	if path == "" {
		return nil, nil, unix.ENOENT
	}
	dir, err = OpenAt(unix.AT_FDCWD, startOf(path), unix.O_PATH|unix.O_DIRECTORY, 0)
	links := 0
	for rest = Names(path); err == nil && len(rest) > 0 && !stop(dir, rest[0]); {
		name := rest[0]
		next, target, stepErr := dir.step(name)
		dir.Close()
		dir, rest, err = next, append(Names(target), rest[1:]...), Wrap(name, stepErr)
		if target != "" {
			links++
		}
		if err == nil && links > maxLinks {
			dir.Close()
			return nil, nil, unix.ELOOP
		}
	}
	return dir, rest, err
}

// step opens a subdirectory. For a symbolic link it returns the target, and the directory at which that begins.
func (n *Node) step(name string) (next *Node, target string, _ error) {
	const directory = unix.O_PATH | unix.O_DIRECTORY
	next, err := n.Open(name, directory) // this also triggers an automount
	if !errors.Is(err, unix.ENOTDIR) {
		return next, "", err
	}
	link, err := n.Open(name, unix.O_PATH)
	if err != nil {
		return nil, "", err
	}
	defer link.Close()
	var fs unix.Statfs_t
	switch {
	case link.Kind() != unix.S_IFLNK:
		return nil, "", unix.ENOTDIR
	case unix.Fstatfs(n.FD, &fs) == nil && fs.Type == unix.PROC_SUPER_MAGIC: // only the kernel can follow these
		next, err = OpenAt(n.FD, name, directory, 0)
		return next, "", err
	case os.Geteuid() == 0 && (link.Uid != 0 || n.Uid != 0):
		return nil, "", ErrUsersLink
	}
	if target, err = link.Readlink(); err != nil {
		return nil, "", err
	}
	next, err = OpenAt(n.FD, startOf(target), directory, 0)
	return next, target, err
}

// startOf is the directory at which a path begins.
func startOf(path string) string {
	if strings.HasPrefix(path, "/") {
		return "/"
	}
	return "."
}
