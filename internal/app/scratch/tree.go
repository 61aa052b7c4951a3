package scratch

import (
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

var errSymlink = errors.New("a purge follows no symbolic link: give the path without one")

// Tree names the directory to purge. With only Path set, that is a path in the file system.
type Tree struct {
	Path string

	cluster string // of the mount that Path is on
	ino     wire.Ino
}

// OnMount returns the tree at a local path. The purge itself does not use the mount.
func OnMount(path string) (tree Tree, err error) {
	fd, err := openWithoutLinks(path)
	if err != nil {
		return Tree{}, fmt.Errorf("%s: %w", path, err)
	}
	defer func() { err = errors.Join(err, unix.Close(fd)) }()
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return Tree{}, fmt.Errorf("%s: %w", path, err)
	}
	id := make([]byte, 64)
	n, err := unix.Fgetxattr(fd, "ceph.cluster_fsid", id)
	if err != nil {
		return Tree{}, fmt.Errorf("%s is not on a Capstan mount of version 0.2.0 or later (%w); --direct needs no mount", path, err)
	}
	return Tree{Path: path, cluster: string(id[:n]), ino: wire.Ino(st.Ino)}, nil
}

func openWithoutLinks(path string) (int, error) {
	if path == "" {
		return -1, syscall.ENOENT
	}
	names := strings.FieldsFunc(path, func(r rune) bool { return r == '/' })
	if strings.HasPrefix(path, "/") {
		names = append([]string{"/"}, names...)
	}
	dir := unix.AT_FDCWD
	for _, name := range names {
		fd, err := unix.Openat(dir, name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		if err != nil {
			return -1, err
		}
		held := os.NewFile(uintptr(fd), name)
		defer held.Close() //nolint:errcheck // O_PATH: there is nothing to lose
		if info, err := held.Stat(); err != nil {
			return -1, err
		} else if info.Mode()&os.ModeSymlink != 0 {
			return -1, errSymlink
		}
		dir = fd
	}
	return unix.Openat(dir, ".", unix.O_RDONLY|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
}

// find returns the directory, which stays referenced during the call.
func (t Tree) find(c *vfs.Call) (wire.Ino, error) {
	if t.cluster == "" {
		return t.findByPath(c)
	}
	if ours := c.Cluster().String(); t.cluster != ours {
		return 0, fmt.Errorf("it is in cluster %s, but the configuration is that of %s: use --conf", t.cluster, ours)
	}
	e, err := c.Client.Lookup(c.K, t.ino, ".")
	if errors.Is(err, syscall.ESTALE) {
		return 0, errors.New("it was removed, or is outside the path of the key")
	}
	c.Hold(e)
	return e.Ino, err
}

func components(path string) []string {
	return slices.DeleteFunc(strings.Split(path, "/"), func(name string) bool { return name == "" || name == "." })
}

func (t Tree) findByPath(c *vfs.Call) (wire.Ino, error) {
	if err := vfs.CheckPath(t.Path); err != nil {
		return 0, err
	}
	// The session begins at the path of its key, and t.Path at the root of the file system.
	names, root := components(t.Path), components(c.RootPath)
	outside := fmt.Errorf("it is outside the path of the key, %s", c.RootPath)
	if len(names) < len(root) || !slices.Equal(names[:len(root)], root) {
		return 0, outside
	}
	dir := c.Root()
	for _, name := range names[len(root):] {
		if name == ".." && len(root) > 0 && dir.Ino == c.Root().Ino {
			return 0, outside
		}
		err := c.May(dir.Ino, vfs.Search)
		if err == nil {
			dir, err = c.Existing(vfs.Place{Dir: dir, Name: name})
		}
		switch {
		case err != nil:
			return 0, err
		case dir.IsLink():
			return 0, errSymlink
		case !dir.IsDir():
			return 0, syscall.ENOTDIR
		}
	}
	return dir.Ino, nil
}
