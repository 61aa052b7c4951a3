package scratch

import (
	"cmp"
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/wire"
)

var errSymlink = errors.New("this command follows no symbolic link: give the path without one")

// Tree names the directory to purge or migrate. With only Path set, that is a path in the file system.
type Tree struct {
	Path string

	cluster string // of the mount that Path is on
	ino     wire.Ino
	only    string // unless empty, the one entry of the directory that belongs to the tree
}

// orFile runs use on the tree. If its path names no directory, it does so again on a tree of only that entry.
func (t Tree) orFile(use func(Tree) error) error {
	err := use(t)
	dir, name := path.Split(t.Path)
	if !errors.Is(err, syscall.ENOTDIR) || name == "" || name == "." || name == ".." || t.cluster != "" {
		return err
	}
	return use(Tree{Path: cmp.Or(dir, "."), only: name})
}

// OnMountOrFile is OnMount for a path that may also name a file.
func OnMountOrFile(path string) (found Tree, _ error) {
	err := Tree{Path: path}.orFile(func(t Tree) (err error) {
		found, err = OnMount(t.Path)
		found.only = t.only
		return err
	})
	return found, err
}

// OnMount returns the tree at a local path. The purge itself does not use the mount.
func OnMount(path string) (Tree, error) {
	dir, err := nofollow.OpenDir(path)
	if errors.Is(err, nofollow.ErrSymlink) {
		err = errSymlink
	}
	if errors.Is(err, syscall.ENOENT) {
		return Tree{}, fmt.Errorf("%s: %w on this host; add --direct to count from the root of the file system", path, syscall.ENOENT)
	}
	if err != nil {
		return Tree{}, fmt.Errorf("%s: %w", path, err)
	}
	defer dir.Close()
	if err := dir.MakeReadable(); err != nil {
		return Tree{}, fmt.Errorf("%s: %w", path, err)
	}
	cluster, found, err := dir.GetXattr("ceph.cluster_fsid")
	if !found {
		return Tree{}, errors.Join(fmt.Errorf("%s is not on a Capstan mount of version 0.2.0 or later; add --direct to count from the root of the file system", path), err)
	}
	// A mount of a snapshot shows the numbers of the live tree, which would be purged instead.
	if _, inSnapshot, err := dir.GetXattr(wire.SnapIDXattr); inSnapshot {
		return Tree{}, errors.Join(fmt.Errorf("%s is in a snapshot: %w", path, syscall.EROFS), err)
	}
	return Tree{Path: path, cluster: cluster, ino: wire.Ino(dir.Ino)}, nil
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
