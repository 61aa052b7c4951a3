package capstanfs

import (
	"cmp"
	"errors"
	"io/fs"
	"path"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// Remove removes a file or an empty directory.
func (fsys *FS) Remove(name string) error {
	return fsys.do("remove", name, func(c *vfs.Call) error {
		p, err := c.Locate(name)
		if err != nil {
			return err
		}
		n, err := c.Existing(p)
		if err != nil {
			return err
		}
		return remove(c, p, n)
	})
}

func remove(c *vfs.Call, p vfs.Place, n *vfs.Node) error {
	switch p.Name {
	case "":
		return syscall.EBUSY
	case ".":
		return syscall.EINVAL
	case "..":
		return syscall.ENOTEMPTY
	}
	switch err := c.MayRemove(p.Dir.Ino, n.Ino); {
	case err != nil:
		return err
	case n.IsDir():
		return c.Client.Rmdir(c.K, p.Dir.Ino, p.Name)
	case p.Slash:
		return syscall.ENOTDIR
	}
	return c.Client.Unlink(c.K, p.Dir.Ino, p.Name)
}

// RemoveAll removes name and everything below it, without following symbolic links there. It removes
// what it can and returns the first error. It is no error if name does not exist. It refuses the root
// and a name that ends in "." or "..".
func (fsys *FS) RemoveAll(name string) error {
	if name == "" {
		return nil
	}
	if last := path.Base(name); last == "/" || last == "." || last == ".." {
		return pathError("removeall", name, syscall.EINVAL)
	}
	failed := name
	err := fsys.session.DoPath("removeall", func(c *vfs.Call) error {
		p, err := c.Locate(name)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			return err
		}
		below, err := removeTree(c.Session, p.Dir, p.Name)
		if below != "" {
			failed = strings.TrimRight(name, "/") + "/" + below
		}
		return err
	})
	return pathError("removeall", failed, err)
}

// removeTree returns the first error, and its path relative to the entry. Each entry has a call of its
// own, so that only the directories above it stay referenced.
func removeTree(s *vfs.Session, dir *vfs.Node, name string) (below string, err error) {
	err = s.DoPath("removeall", func(c *vfs.Call) error {
		p := vfs.Place{Dir: dir, Name: name}
		if err := c.May(dir.Ino, vfs.Search); err != nil {
			return err
		}
		n, err := c.Lookup(p)
		if n == nil {
			return err
		}
		var inside error
		if n.IsDir() {
			below, inside = removeEntries(c, n)
		}
		if err := remove(c, p, n); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return cmp.Or(inside, err)
		}
		return nil
	})
	if err == nil {
		return "", nil
	}
	return below, err
}

func removeEntries(c *vfs.Call, dir *vfs.Node) (below string, first error) {
	const entriesAtOnce = 1024
	if err := c.May(dir.Ino, perm.Read); err != nil {
		return "", err
	}
	handle, err := c.Client.Open(c.K, dir.Ino, syscall.O_RDONLY, false)
	if err != nil {
		return "", err
	}
	defer c.Client.Release(handle)
	for cookie := uint64(0); ; {
		entries, err := c.ReadDir(handle, &cookie, entriesAtOnce)
		if err != nil || len(entries) == 0 {
			return below, cmp.Or(first, err)
		}
		for _, e := range entries {
			if deeper, err := removeTree(c.Session, dir, e.Name); err != nil && first == nil {
				below, first = path.Join(e.Name, deeper), err
			}
		}
	}
}
