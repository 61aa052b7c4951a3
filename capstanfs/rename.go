package capstanfs

import (
	"syscall"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

// Rename moves oldname to newname, and replaces a file there atomically. Like os.Rename it does not
// replace a directory. An error is an [*os.LinkError].
func (fsys *FS) Rename(oldname, newname string) error {
	return fsys.doLink("rename", oldname, newname, func(c *vfs.Call) error {
		if target, err := c.Resolve(newname, false); err == nil && target.IsDir() {
			if moved, err := c.Resolve(oldname, false); err != nil {
				return err
			} else if oldname == newname || moved.Ino != target.Ino {
				return syscall.EEXIST
			}
		}
		from, err := c.Locate(oldname)
		if err != nil {
			return err
		}
		to, err := c.Locate(newname)
		if err != nil {
			return err
		}
		return rename(c, from, to)
	})
}

func rename(c *vfs.Call, from, to vfs.Place) error {
	if !from.Ordinary() || !to.Ordinary() {
		return syscall.EBUSY
	}
	moved, err := c.Existing(from)
	if err != nil {
		return err
	}
	replaced, err := c.Lookup(to)
	switch {
	case err != nil:
		return err
	case !moved.IsDir() && (from.Slash || to.Slash):
		return syscall.ENOTDIR
	case moved.Contains(to.Dir):
		return syscall.EINVAL
	case replaced != nil && replaced.Ino == moved.Ino:
		return nil
	}
	if err := c.MayRemove(from.Dir.Ino, moved.Ino); err != nil {
		return err
	}
	if err := mayReplace(c, to.Dir, moved, replaced); err != nil {
		return err
	}
	if moved.IsDir() && from.Dir.Ino != to.Dir.Ino { // its ".." changes
		if err := c.May(moved.Ino, perm.Write); err != nil {
			return err
		}
	}
	return c.Client.Rename(c.K, from.Dir.Ino, from.Name, to.Dir.Ino, to.Name, 0)
}

func mayReplace(c *vfs.Call, dir, moved, replaced *vfs.Node) error {
	if replaced == nil {
		return c.MayChange(dir)
	}
	if err := c.MayRemove(dir.Ino, replaced.Ino); err != nil {
		return err
	}
	if moved.IsDir() && !replaced.IsDir() {
		return syscall.ENOTDIR
	}
	return nil
}
