package capstanfs

import (
	"cmp"
	"io/fs"
	"os"
	"runtime"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
)

// File is an open file or directory.
type File struct {
	fsys    *FS
	name    string
	flags   int
	isDir   bool
	cleanup runtime.Cleanup

	open   sync.RWMutex // calls share it, and Close waits for them
	handle *client.File // nil once closed

	position sync.Mutex // taken after open
	offset   uint64     // in a directory, the cookie of the last entry
}

func newFile(fsys *FS, name string, flags int, handle *client.File, isDir bool) *File {
	handle.Direct = true // there is no page cache
	f := &File{fsys: fsys, name: name, flags: flags, isDir: isDir, handle: handle}
	f.cleanup = runtime.AddCleanup(f, fsys.session.Client.Release, handle)
	return f
}

// Name returns the name that was opened.
func (f *File) Name() string { return f.name }

func (f *File) readable() bool { return f.flags&unix.O_ACCMODE != os.O_WRONLY }
func (f *File) writable() bool { return f.flags&unix.O_ACCMODE != os.O_RDONLY }

// do runs an operation while the file is open.
func (f *File) do(op string, run func(*vfs.Call) error) error {
	if f == nil {
		return fs.ErrInvalid
	}
	f.open.RLock()
	defer f.open.RUnlock()
	if f.handle == nil {
		return pathError(op, f.name, fs.ErrClosed)
	}
	return pathError(op, f.name, f.fsys.session.Do(op, run))
}

// doAtOffset is do for an operation that uses the offset.
func (f *File) doAtOffset(op string, run func(*vfs.Call) error) error {
	return f.do(op, func(c *vfs.Call) error {
		f.position.Lock()
		defer f.position.Unlock()
		return run(c)
	})
}

func (f *File) accessed(c *vfs.Call) {
	if f.flags&unix.O_NOATIME == 0 {
		c.Accessed(f.handle.Ino())
	}
}

// Close closes the file. It reports writes that are known to be lost, but only Sync waits until they
// are durable.
func (f *File) Close() error {
	if f == nil {
		return fs.ErrInvalid
	}
	f.open.Lock()
	defer f.open.Unlock()
	handle := f.handle
	if handle == nil {
		return pathError("close", f.name, fs.ErrClosed)
	}
	f.handle = nil
	f.cleanup.Stop()
	return pathError("close", f.name, f.fsys.session.Do("close", func(c *vfs.Call) error {
		defer c.Client.Release(handle)
		return cmp.Or(c.Client.BeforeClose(c.K, handle), c.Client.CloseError(handle))
	}))
}

// closeAfter closes the file, and returns the first error.
func (f *File) closeAfter(err error) error { return cmp.Or(err, f.Close()) }

// Sync makes the file's data and attributes durable, or the entries of a directory.
func (f *File) Sync() error {
	return f.do("sync", func(c *vfs.Call) error { return c.Client.Fsync(c.K, f.handle) })
}

// Stat describes the file.
func (f *File) Stat() (info fs.FileInfo, err error) {
	err = f.do("stat", func(c *vfs.Call) error {
		info, err = stat(c, f.handle.Ino(), f.name)
		return err
	})
	return info, err
}

// Truncate sets the size. The offset stays.
func (f *File) Truncate(size int64) error {
	return f.do("truncate", func(c *vfs.Call) error {
		if size < 0 || !f.writable() {
			return syscall.EINVAL
		}
		_, err := c.Client.Fsetattr(c.K, f.handle, truncation(size))
		return err
	})
}

// Chmod sets the permission, setuid, setgid and sticky bits.
func (f *File) Chmod(mode fs.FileMode) error {
	return f.do("chmod", func(c *vfs.Call) error { return chmod(c, f.handle.Ino(), mode) })
}

// Chown sets owner and group. -1 keeps either.
func (f *File) Chown(uid, gid int) error {
	return f.do("chown", func(c *vfs.Call) error { return chown(c, f.handle.Ino(), uid, gid) })
}
