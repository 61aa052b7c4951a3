package crashdisk

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/syncwrite"
)

// File is an open file.
type File interface {
	ReadAt(p []byte, off int64) (int, error) // io.EOF at the end
	WriteAt(p []byte, off int64) (int, error)
	Truncate(size int64) error
	Sync() error // bytes and size, as fdatasync
	Size() (int64, error)
	// Punch gives the space of a range back; it reads as zeros. As durable as a write, and an error
	// where the file system cannot.
	Punch(off, n int64) error
	Close() error
}

// FS is one directory of files. Errors of missing and present files are fs.ErrNotExist and
// fs.ErrExist.
type FS interface {
	Open(name string) (File, error)
	Create(name string) (File, error) // must not exist
	Rename(from, to string) error     // replaces
	Remove(name string) error
	List() ([]string, error) // sorted
	SyncDir() error
}

// DurableFile is open for writes that are on stable storage when they return. They go past the page
// cache, one at a time: bytes, memory and place in multiples of the device's blocks.
type DurableFile interface {
	WriteAt(p []byte, off int64) (int, error)
	Close() error
}

// DurableOpener is an FS that may have such files. It returns an error where the host cannot.
type DurableOpener interface {
	OpenDurable(name string) (DurableFile, error)
}

// OS is the real directory dir.
func OS(dir string) FS { return osFS(dir) }

// ReadOnly is the real directory dir, of which nothing can be changed.
func ReadOnly(dir string) FS { return roFS{osFS(dir)} }

type roFS struct{ osFS }

func (d roFS) Open(name string) (File, error) { return d.open(name, os.O_RDONLY) }
func (d roFS) Create(name string) (File, error) {
	return nil, &fs.PathError{Op: "create", Path: d.path(name), Err: fs.ErrPermission}
}
func (d roFS) Rename(from, _ string) error {
	return &fs.PathError{Op: "rename", Path: d.path(from), Err: fs.ErrPermission}
}
func (d roFS) Remove(name string) error {
	return &fs.PathError{Op: "remove", Path: d.path(name), Err: fs.ErrPermission}
}

func (d roFS) OpenDirect(name string) (File, error) {
	return nil, &fs.PathError{Op: "open", Path: d.path(name), Err: fs.ErrPermission}
}

func (d roFS) OpenDurable(name string) (DurableFile, error) {
	return nil, &fs.PathError{Op: "open", Path: d.path(name), Err: fs.ErrPermission}
}

type osFS string

func (d osFS) path(name string) string { return filepath.Join(string(d), name) }

func (d osFS) Open(name string) (File, error) { return d.open(name, os.O_RDWR) }
func (d osFS) Create(name string) (File, error) {
	return d.open(name, os.O_RDWR|os.O_CREATE|os.O_EXCL)
}
func (d osFS) Rename(from, to string) error { return os.Rename(d.path(from), d.path(to)) }
func (d osFS) Remove(name string) error     { return os.Remove(d.path(name)) }

// OpenDirect opens a file to be used past the page cache (O_DIRECT): bytes, memory and place
// in multiples of the device's blocks. An error where the file system cannot.
func (d osFS) OpenDirect(name string) (File, error) {
	f, err := os.OpenFile(d.path(name), os.O_RDWR|unix.O_DIRECT, 0)
	if err != nil {
		return nil, err
	}
	if syncwrite.BuffersDirectWrites(f) {
		buffered := &dropBehind{CachedFile: Wrap(f)}
		buffered.NoReadAhead()
		return buffered, nil
	}
	return Wrap(f), nil
}

// OpenDurable implements DurableOpener.
func (d osFS) OpenDurable(name string) (DurableFile, error) {
	f, err := syncwrite.Open(d.path(name))
	if err != nil {
		return nil, err
	}
	return f, nil
}

func (d osFS) open(name string, flags int) (File, error) {
	f, err := os.OpenFile(d.path(name), flags, 0o600)
	if err != nil {
		return nil, err
	}
	return Wrap(f), nil
}

func (d osFS) List() ([]string, error) {
	es, err := os.ReadDir(string(d))
	var names []string
	for _, e := range es {
		names = append(names, e.Name())
	}
	return names, err
}

func (d osFS) SyncDir() error {
	f, err := os.Open(string(d))
	if err != nil {
		return err
	}
	return errors.Join(f.Sync(), f.Close())
}

// CachedFile is a real file, with control over its page cache.
type CachedFile interface {
	File
	ReadCached(p []byte, off int64) bool
	NoReadAhead()
	Forget(off, n int64)
	// CacheUnit is the least number of bytes that the page cache reads, writes back or drops.
	CacheUnit() int64
}

// Wrap adapts an open file.
func Wrap(f *os.File) CachedFile { return osFile{f, cacheUnit(int(f.Fd()))} }

type osFile struct {
	*os.File
	unit int64
}

func (f osFile) CacheUnit() int64 { return f.unit }

// cacheUnit is the page size, or the block size of the device or file system if that is larger.
func cacheUnit(fd int) int64 {
	const largest = 64 << 10 // that Linux allows for a block
	var st unix.Stat_t
	var host unix.Statfs_t
	if unix.Fstat(fd, &st) != nil || unix.Fstatfs(fd, &host) != nil {
		return largest
	}
	block := int64(host.Bsize)
	if st.Mode&unix.S_IFMT == unix.S_IFBLK {
		size, err := unix.IoctlGetUint32(fd, unix.BLKBSZGET)
		if block = int64(size); err != nil {
			return largest
		}
	}
	return max(int64(os.Getpagesize()), min(block, largest))
}

// Sync is fdatasync: size and bytes, not the times, which would cost a journal commit.
func (f osFile) Sync() error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if err != unix.EINTR {
			return &fs.PathError{Op: "fdatasync", Path: f.Name(), Err: err}
		}
	}
}

// ReadCached fills p from the page cache; false: a part of it would have to come from the disk.
func (f osFile) ReadCached(p []byte, off int64) bool {
	n, err := unix.Preadv2(int(f.Fd()), [][]byte{p}, off, unix.RWF_NOWAIT)
	return err == nil && n == len(p)
}

// NoReadAhead makes every read one of what was asked for.
func (f osFile) NoReadAhead() { _ = unix.Fadvise(int(f.Fd()), 0, 0, unix.FADV_RANDOM) } // a hint

// Forget lets go of what the page cache has of a range and has written.
// The kernel would keep a unit that the range covers in part.
func (f osFile) Forget(off, n int64) {
	from, to := off/f.unit*f.unit, (off+n+f.unit-1)/f.unit*f.unit
	_ = unix.Fadvise(int(f.Fd()), from, to-from, unix.FADV_DONTNEED) // a hint
}

func (f osFile) Size() (int64, error) {
	st, err := f.Stat()
	if err != nil {
		return 0, err
	}
	return st.Size(), nil
}

// Punch makes a hole.
func (f osFile) Punch(off, n int64) error {
	if err := unix.Fallocate(int(f.Fd()), unix.FALLOC_FL_PUNCH_HOLE|unix.FALLOC_FL_KEEP_SIZE, off, n); err != nil {
		return &fs.PathError{Op: "punch", Path: f.Name(), Err: err}
	}
	return nil
}
