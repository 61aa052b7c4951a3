package capstanfs

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
)

const openFlags = unix.O_ACCMODE | unix.O_APPEND | unix.O_CREAT | unix.O_EXCL | unix.O_TRUNC | unix.O_SYNC |
	unix.O_DIRECTORY | unix.O_NOFOLLOW | unix.O_NOATIME | unix.O_DIRECT |
	unix.O_CLOEXEC | unix.O_NOCTTY | unix.O_NONBLOCK | unix.O_LARGEFILE // these four have no effect

// Open opens a file or directory for reading.
func (fsys *FS) Open(name string) (*File, error) { return fsys.OpenFile(name, os.O_RDONLY, 0) }

// Create creates or truncates a file, and opens it for reading and writing.
func (fsys *FS) Create(name string) (*File, error) {
	return fsys.OpenFile(name, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o666)
}

// OpenFile takes the flags of package os, and O_DIRECTORY, O_NOFOLLOW, O_NOATIME, O_DSYNC and
// O_DIRECT of package syscall. Opening a device, FIFO or socket fails with ENXIO.
func (fsys *FS) OpenFile(name string, flag int, mode fs.FileMode) (f *File, err error) {
	err = fsys.do("open", name, func(c *vfs.Call) error {
		o := opening{Call: c, flags: uint32(flag), mode: unixMode(mode)}
		if flag&^openFlags != 0 || o.has(unix.O_ACCMODE) || o.has(unix.O_CREAT|unix.O_DIRECTORY) {
			return syscall.EINVAL
		}
		p, err := c.Locate(name)
		if err != nil {
			return err
		}
		handle, isDir, err := o.open(p)
		if err == nil {
			f = newFile(fsys, name, flag, handle, isDir)
		}
		return err
	})
	return f, err
}

// opening is an open(2) in progress.
type opening struct {
	*vfs.Call
	flags, mode uint32
}

func (o opening) has(flags uint32) bool { return o.flags&flags == flags }

func (o opening) open(p vfs.Place) (f *client.File, isDir bool, err error) {
	creates := o.has(unix.O_CREAT)
	if o.has(unix.O_CREAT | unix.O_EXCL) {
		f, err = o.create(p)
		return f, false, err
	}
	const maxTries = 100 // more than the links that a path may have
	for range maxTries {
		if creates && p.Slash && p.Ordinary() {
			return nil, false, syscall.EISDIR
		}
		n, err := o.Lookup(p)
		switch {
		case err != nil:
			return nil, false, err
		case n == nil && !creates:
			return nil, false, syscall.ENOENT
		case n == nil:
			// With EEXIST another client was faster, and what it made must be checked first.
			if f, err := o.create(p); !errors.Is(err, syscall.EEXIST) {
				return f, false, err
			}
		case n.IsLink() && (p.Slash || !o.has(unix.O_NOFOLLOW)):
			if p, err = o.Follow(p, n); err != nil {
				return nil, false, err
			}
		case !n.IsDir() && (p.Slash || o.has(unix.O_DIRECTORY)):
			return nil, false, syscall.ENOTDIR
		default:
			if err := o.check(n); err != nil {
				return nil, false, err
			}
			f, err := o.Client.Open(o.K, n.Ino, o.flags, !o.Creds.Capable(unix.CAP_FSETID))
			return f, n.IsDir(), err
		}
	}
	return nil, false, syscall.ESTALE
}

func (o opening) create(p vfs.Place) (*client.File, error) {
	if p.Slash && p.Ordinary() {
		return nil, syscall.EISDIR
	}
	if err := mayCreate(o.Call, p, false); err != nil {
		return nil, err
	}
	e, f, err := o.Client.Create(o.K, p.Dir.Ino, p.Name, syscall.S_IFREG|o.mode, o.Umask, o.flags|unix.O_EXCL)
	o.Hold(e)
	return f, err
}

// check makes the checks for an inode that exists.
func (o opening) check(n *vfs.Node) error {
	want := perm.OpenAccess(o.flags)
	if n.IsDir() && (want&perm.Write != 0 || o.has(unix.O_CREAT)) {
		return syscall.EISDIR
	}
	if o.has(unix.O_CREAT) {
		if err := o.CheckPlanted(n); err != nil {
			return err
		}
	}
	if n.IsLink() {
		return syscall.ELOOP
	}
	if err := o.May(n.Ino, want); err != nil {
		return err
	}
	if o.has(unix.O_NOATIME) {
		if _, err := owned(o.Call, n.Ino); err != nil {
			return err
		}
	}
	if !n.IsDir() && n.Type != syscall.S_IFREG {
		return syscall.ENXIO
	}
	return nil
}

// ReadFile returns the contents of a file.
func (fsys *FS) ReadFile(name string) ([]byte, error) {
	f, err := fsys.Open(name)
	if err != nil {
		return nil, err
	}
	var data bytes.Buffer
	_, err = data.ReadFrom(f)
	return data.Bytes(), f.closeAfter(err)
}

// WriteFile creates or truncates a file, and writes data to it.
func (fsys *FS) WriteFile(name string, data []byte, mode fs.FileMode) error {
	f, err := fsys.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_TRUNC, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return f.closeAfter(err)
}
