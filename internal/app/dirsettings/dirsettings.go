// Package dirsettings finds what would be lost with an empty directory besides its name. The purge and the
// S3 gateway remove only directories that have nothing of the kind.
package dirsettings

import (
	"bytes"
	"errors"
	"fmt"
	"slices"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// Hidden names a setting of the directory that no list of xattrs shows, or returns "".
func Hidden(c *vfs.Call, dir wire.Ino) (name string, _ error) {
	for _, setting := range []struct {
		of           wire.Ino
		xattr, unset string
	}{
		{dir, wire.QuotaBytesXattr, "0"},
		{dir, wire.QuotaFilesXattr, "0"},
		{dir, wire.QuotaAccountingXattr, "0"},
		{dir, wire.DirLayoutXattr, ""},
		{dir, "ceph.dir.pin", "-1"},
		{dir, "ceph.dir.pin.distributed", "0"},
		{dir, "ceph.dir.pin.random", "0"},
		{client.SnapDir(dir), wire.SnapScheduleXattr, ""},
	} {
		switch value, err := c.Client.Getxattr(c.K, setting.of, setting.xattr); {
		case errors.Is(err, syscall.ENODATA), errors.Is(err, syscall.ENOSYS), errors.Is(err, syscall.EOPNOTSUPP):
		case err != nil:
			return "", fmt.Errorf("read %s: %w", setting.xattr, err)
		case string(value) != setting.unset:
			return setting.xattr, nil
		}
	}
	return "", nil
}

// HasOwnXattrs reports whether a directory has other xattrs or ACLs than its parent explains. Only those
// xattrs count whose names matter.
func HasOwnXattrs(dir, parent client.Description, matters func(name string) bool) bool {
	_, acls := xattr.Inherit(dir.Mode, 0, nil, parent.Xattrs)
	differs := func(name string, others []wire.KV) bool {
		own, has := xattr.Get(dir.Xattrs, name)
		other, found := xattr.Get(others, name)
		return has != found || !bytes.Equal(own, other)
	}
	isOwn := func(kv wire.KV) bool {
		return matters(kv.Key) && !xattr.IsACL(kv.Key) && differs(kv.Key, parent.Xattrs)
	}
	return differs(xattr.AccessACL, acls) || differs(xattr.DefaultACL, acls) || slices.ContainsFunc(dir.Xattrs, isOwn)
}
