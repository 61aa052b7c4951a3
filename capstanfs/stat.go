package capstanfs

import (
	"io/fs"
	"path"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// Stat describes a file. The result's Sys method returns a *syscall.Stat_t, whose Dev is 0.
func (fsys *FS) Stat(name string) (fs.FileInfo, error) { return fsys.stat("stat", name, true) }

// Lstat is Stat, but describes a symbolic link itself.
func (fsys *FS) Lstat(name string) (fs.FileInfo, error) { return fsys.stat("lstat", name, false) }

func (fsys *FS) stat(op, name string, follow bool) (info fs.FileInfo, err error) {
	err = fsys.on(op, name, follow, func(c *vfs.Call, n *vfs.Node) error {
		info, err = stat(c, n.Ino, name)
		return err
	})
	return info, err
}

func stat(c *vfs.Call, ino wire.Ino, name string) (fs.FileInfo, error) {
	attr, err := c.Client.Getattr(c.K, ino)
	if err != nil {
		return nil, err
	}
	return &fileInfo{path.Base(name), attr}, nil
}

type fileInfo struct {
	name string
	attr client.Attr
}

func (i *fileInfo) Name() string       { return i.name }
func (i *fileInfo) Size() int64        { return int64(i.attr.Size) }
func (i *fileInfo) Mode() fs.FileMode  { return fileMode(i.attr.Mode) }
func (i *fileInfo) IsDir() bool        { return i.Mode().IsDir() }
func (i *fileInfo) ModTime() time.Time { return time.Unix(i.attr.Mtime.Sec, int64(i.attr.Mtime.Nsec)) }
func (i *fileInfo) String() string     { return fs.FormatFileInfo(i) }

func (i *fileInfo) Sys() any {
	a := &i.attr
	st := &syscall.Stat_t{Ino: uint64(a.Ino), Mode: a.Mode, Uid: a.UID, Gid: a.GID, Rdev: uint64(a.Rdev),
		Size: int64(a.Size), Blksize: maxTransfer, Blocks: int64(a.Blocks),
		Atim: timespec(a.Atime), Mtim: timespec(a.Mtime), Ctim: timespec(a.Ctime)}
	setCount(&st.Nlink, a.Nlink)
	return st
}

// setCount sets a field whose width depends on the architecture.
func setCount[T uint32 | uint64](field *T, n uint32) { *field = T(n) }

func timespec(t wire.Time) syscall.Timespec { return syscall.Timespec{Sec: t.Sec, Nsec: int64(t.Nsec)} }

var fileTypes = map[uint32]fs.FileMode{
	syscall.S_IFDIR: fs.ModeDir, syscall.S_IFLNK: fs.ModeSymlink,
	syscall.S_IFIFO: fs.ModeNamedPipe, syscall.S_IFSOCK: fs.ModeSocket,
	syscall.S_IFBLK: fs.ModeDevice, syscall.S_IFCHR: fs.ModeDevice | fs.ModeCharDevice,
}

var specialBits = [...]struct {
	unix uint32
	mode fs.FileMode
}{{syscall.S_ISUID, fs.ModeSetuid}, {syscall.S_ISGID, fs.ModeSetgid}, {syscall.S_ISVTX, fs.ModeSticky}}

func fileMode(unix uint32) fs.FileMode {
	mode := fs.FileMode(unix).Perm() | fileTypes[unix&syscall.S_IFMT]
	for _, bit := range specialBits {
		if unix&bit.unix != 0 {
			mode |= bit.mode
		}
	}
	return mode
}

// unixMode leaves the file type out.
func unixMode(mode fs.FileMode) uint32 {
	unix := uint32(mode.Perm())
	for _, bit := range specialBits {
		if mode&bit.mode != 0 {
			unix |= bit.unix
		}
	}
	return unix
}
