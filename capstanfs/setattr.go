package capstanfs

import (
	"io/fs"
	"math"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Chmod sets the permission, setuid, setgid and sticky bits.
func (fsys *FS) Chmod(name string, mode fs.FileMode) error {
	return fsys.on("chmod", name, true, func(c *vfs.Call, n *vfs.Node) error { return chmod(c, n.Ino, mode) })
}

// Chown sets owner and group. -1 keeps either.
func (fsys *FS) Chown(name string, uid, gid int) error {
	return fsys.on("chown", name, true, func(c *vfs.Call, n *vfs.Node) error { return chown(c, n.Ino, uid, gid) })
}

// Lchown is Chown, but changes a symbolic link itself.
func (fsys *FS) Lchown(name string, uid, gid int) error {
	return fsys.on("lchown", name, false, func(c *vfs.Call, n *vfs.Node) error { return chown(c, n.Ino, uid, gid) })
}

// Chtimes sets the access and modification times. A zero time keeps either.
func (fsys *FS) Chtimes(name string, atime, mtime time.Time) error {
	s := client.SetAttr{Attr: wire.SetAttr{Atime: wire.TimeOf(atime), Mtime: wire.TimeOf(mtime)}}
	if !atime.IsZero() {
		s.Set |= wire.SetAtime
	}
	if !mtime.IsZero() {
		s.Set |= wire.SetMtime
	}
	if s.Set == 0 {
		return nil // Linux does not even look the name up
	}
	return fsys.on("chtimes", name, true, func(c *vfs.Call, n *vfs.Node) error {
		if _, err := owned(c, n.Ino); err != nil {
			return err
		}
		return setattr(c, n.Ino, s)
	})
}

// Truncate sets the size of a file.
func (fsys *FS) Truncate(name string, size int64) error {
	if size < 0 {
		return pathError("truncate", name, syscall.EINVAL)
	}
	return fsys.on("truncate", name, true, func(c *vfs.Call, n *vfs.Node) error {
		switch {
		case n.IsDir():
			return syscall.EISDIR
		case n.Type != syscall.S_IFREG:
			return syscall.EINVAL
		}
		if err := c.May(n.Ino, perm.Write); err != nil {
			return err
		}
		return setattr(c, n.Ino, truncation(size))
	})
}

func setattr(c *vfs.Call, ino wire.Ino, s client.SetAttr) error {
	_, err := c.Client.Setattr(c.K, ino, s)
	return err
}

func truncation(size int64) client.SetAttr {
	return client.SetAttr{Set: wire.SetSize | wire.SetMtimeNow, Attr: wire.SetAttr{Size: uint64(size)}}
}

// owned returns EPERM unless the session may act as the owner of ino.
func owned(c *vfs.Call, ino wire.Ino) (perm.File, error) {
	f, err := c.Permissions(ino)
	if err == nil && !c.Creds.Owns(f) {
		return f, syscall.EPERM
	}
	return f, err
}

func chmod(c *vfs.Call, ino wire.Ino, mode fs.FileMode) error {
	f, err := owned(c, ino)
	if err != nil {
		return err
	}
	if !c.Creds.KeepsSetgid(f) {
		mode &^= fs.ModeSetgid
	}
	return setattr(c, ino, client.SetAttr{Set: wire.SetMode, Attr: wire.SetAttr{Mode: unixMode(mode)}})
}

func chown(c *vfs.Call, ino wire.Ino, uid, gid int) error {
	if min(uid, gid) < -1 || int64(max(uid, gid)) >= math.MaxUint32 {
		return syscall.EINVAL
	}
	f, err := c.Permissions(ino)
	if err != nil {
		return err
	}
	s, owner := client.SetAttr{Attr: wire.SetAttr{UID: uint32(uid), GID: uint32(gid)}}, c.Creds.UID == f.UID
	allowed := true
	if uid != -1 {
		s.Set, allowed = wire.SetUID, owner && s.Attr.UID == f.UID
	}
	if gid != -1 {
		s.Set |= wire.SetGID
		allowed = allowed && owner && (s.Attr.GID == f.GID || c.Creds.InGroup(s.Attr.GID))
	}
	// Even a chown of nothing clears set-id bits, which only the owner may do.
	clearsBits := f.Mode&syscall.S_IFMT != syscall.S_IFDIR &&
		(f.RunsPrivileged() || f.Mode&syscall.S_ISGID != 0 && !c.Creds.KeepsSetgid(f))
	if !allowed && !c.Creds.CapableOver(unix.CAP_CHOWN, f) || clearsBits && !c.Creds.Owns(f) {
		return syscall.EPERM
	}
	return setattr(c, ino, s)
}
