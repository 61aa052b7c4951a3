package capstanfs

import (
	"io/fs"
	"os"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// Mkdir creates a directory.
func (fsys *FS) Mkdir(name string, mode fs.FileMode) error {
	return fsys.do("mkdir", name, func(c *vfs.Call) error {
		bits := unixMode(mode &^ (fs.ModeSetuid | fs.ModeSetgid))
		return makeNode(c, name, client.Make{Mode: syscall.S_IFDIR | bits, Umask: c.Umask})
	})
}

// MkdirAll creates a directory and its missing parents. It is no error if the directory exists.
func (fsys *FS) MkdirAll(name string, mode fs.FileMode) error {
	if info, err := fsys.Stat(name); err == nil && info.IsDir() {
		return nil
	} else if err == nil {
		return pathError("mkdir", name, syscall.ENOTDIR)
	}
	if i := strings.LastIndexByte(strings.TrimRight(name, "/"), '/'); i > 0 {
		if err := fsys.MkdirAll(name[:i], mode); err != nil {
			return err
		}
	}
	err := fsys.Mkdir(name, mode)
	if err != nil { // the name may end in a dot, or another client may have been faster
		if info, statErr := fsys.Lstat(name); statErr == nil && info.IsDir() {
			return nil
		}
	}
	return err
}

// Symlink creates newname as a symbolic link to oldname. An error is an [*os.LinkError].
func (fsys *FS) Symlink(oldname, newname string) error {
	return fsys.doLink("symlink", oldname, newname, func(c *vfs.Call) error {
		if err := vfs.CheckPath(oldname); err != nil {
			return err
		}
		return makeNode(c, newname, client.Make{Mode: syscall.S_IFLNK | 0o777, Target: oldname})
	})
}

// Readlink returns the target of a symbolic link.
func (fsys *FS) Readlink(name string) (target string, err error) {
	err = fsys.on("readlink", name, false, func(c *vfs.Call, n *vfs.Node) error {
		if !n.IsLink() {
			return syscall.EINVAL
		}
		target, err = c.Readlink(n)
		return err
	})
	return target, err
}

// Link creates newname as a hard link to oldname. An error is an [*os.LinkError].
func (fsys *FS) Link(oldname, newname string) error {
	return fsys.doLink("link", oldname, newname, func(c *vfs.Call) error {
		old, err := c.Resolve(oldname, false)
		if err != nil {
			return err
		}
		p, err := c.Locate(newname)
		if err != nil {
			return err
		}
		if err := mayLink(c, old, p); err != nil {
			return err
		}
		e, err := c.Client.Link(c.K, old.Ino, p.Dir.Ino, p.Name)
		c.Hold(e)
		return err
	})
}

// mayLink returns errors in Linux's order.
func mayLink(c *vfs.Call, old *vfs.Node, p vfs.Place) error {
	if err := checkAbsent(c, p, false); err != nil {
		return err
	}
	if err := c.CheckLinkable(old); err != nil {
		return err
	}
	if err := c.MayChange(p.Dir); err != nil {
		return err
	}
	if old.IsDir() {
		return syscall.EPERM
	}
	return nil
}

func (fsys *FS) doLink(op, oldname, newname string, run func(*vfs.Call) error) error {
	var err error = syscall.EINVAL
	if !strings.ContainsRune(oldname+newname, 0) {
		err = fsys.session.DoPath(op, run)
	}
	if err != nil {
		return &os.LinkError{Op: op, Old: oldname, New: newname, Err: err}
	}
	return nil
}

func makeNode(c *vfs.Call, name string, mk client.Make) error {
	p, err := c.Locate(name)
	if err != nil {
		return err
	}
	if err := mayCreate(c, p, mk.Mode&syscall.S_IFMT == syscall.S_IFDIR); err != nil {
		return err
	}
	e, err := c.Client.Mknod(c.K, p.Dir.Ino, p.Name, mk)
	c.Hold(e)
	return err
}

// mayCreate looks the name up only to choose an error. Otherwise the rank reports that it exists.
func mayCreate(c *vfs.Call, p vfs.Place, isDir bool) error {
	denied := c.MayChange(p.Dir)
	if denied != nil || !p.Ordinary() || p.Slash && !isDir {
		if err := checkAbsent(c, p, isDir); err != nil {
			return err
		}
	}
	return denied
}

func checkAbsent(c *vfs.Call, p vfs.Place, isDir bool) error {
	switch n, err := c.Lookup(p); {
	case err != nil:
		return err
	case n != nil:
		return syscall.EEXIST
	case p.Slash && !isDir:
		return syscall.ENOENT
	}
	return nil
}
