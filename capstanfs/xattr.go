package capstanfs

import (
	"slices"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Getxattr returns an extended attribute, which may be a virtual one such as ceph.dir.rbytes. If
// there is none, the error is ENODATA.
func (fsys *FS) Getxattr(name, attr string) (value []byte, err error) {
	err = fsys.onXattr("getxattr", name, attr, perm.Read, func(c *vfs.Call, ino wire.Ino) error {
		value, err = c.Client.Getxattr(c.K, ino, attr)
		return err
	})
	return slices.Clone(value), err // the client's cache keeps the original
}

// Setxattr sets an extended attribute. flags is 0, XATTR_CREATE or XATTR_REPLACE.
func (fsys *FS) Setxattr(name, attr string, value []byte, flags int) error {
	switch {
	case flags&^(unix.XATTR_CREATE|unix.XATTR_REPLACE) != 0:
		return pathError("setxattr", name, syscall.EINVAL)
	case len(value) > wire.MaxXattrValue:
		return pathError("setxattr", name, syscall.E2BIG)
	}
	return fsys.onXattr("setxattr", name, attr, perm.Write, func(c *vfs.Call, ino wire.Ino) error {
		return c.Client.Setxattr(c.K, ino, attr, value, uint32(flags))
	})
}

// Removexattr removes an extended attribute.
func (fsys *FS) Removexattr(name, attr string) error {
	return fsys.onXattr("removexattr", name, attr, perm.Write, func(c *vfs.Call, ino wire.Ino) error {
		return c.Client.Removexattr(c.K, ino, attr)
	})
}

// Listxattr returns the names of the extended attributes, without the virtual ones.
func (fsys *FS) Listxattr(name string) (attrs []string, err error) {
	err = fsys.on("listxattr", name, true, func(c *vfs.Call, n *vfs.Node) error {
		list, err := c.Client.Listxattr(c.K, n.Ino)
		attrs = slices.DeleteFunc(strings.Split(string(list), "\x00"), func(attr string) bool {
			return attr == "" || strings.HasPrefix(attr, "trusted.") && !c.Creds.Capable(unix.CAP_SYS_ADMIN)
		})
		return err
	})
	return attrs, err
}

func (fsys *FS) onXattr(op, name, attr string, want perm.Access, run func(*vfs.Call, wire.Ino) error) error {
	switch {
	case strings.ContainsRune(name+attr, 0):
		return pathError(op, name, syscall.EINVAL)
	case attr == "" || len(attr) > wire.MaxXattrName:
		return pathError(op, name, syscall.ERANGE)
	}
	return fsys.on(op, name, true, func(c *vfs.Call, n *vfs.Node) error {
		if err := mayXattr(c, n, attr, want); err != nil {
			return err
		}
		return run(c, n.Ino)
	})
}

// mayXattr applies the rules of xattr(7).
func mayXattr(c *vfs.Call, n *vfs.Node, attr string, want perm.Access) error {
	space, _, _ := strings.Cut(attr, ".")
	writes, admin := want == perm.Write, c.Creds.Capable(unix.CAP_SYS_ADMIN)
	switch {
	case space == "trusted" && !writes && !admin:
		return syscall.ENODATA
	case space == "trusted", space == "security", strings.HasPrefix(attr, "ceph.quota."):
		if writes && !admin {
			return syscall.EPERM
		}
		return nil
	case space == "system" && writes:
		_, err := owned(c, n.Ino)
		return err
	case space == "system":
		return nil
	case space == "user" && writes && n.IsDir():
		f, err := c.Permissions(n.Ino)
		if err != nil {
			return err
		}
		if f.Mode&syscall.S_ISVTX != 0 && !c.Creds.Owns(f) {
			return syscall.EPERM
		}
	}
	return c.May(n.Ino, want)
}
