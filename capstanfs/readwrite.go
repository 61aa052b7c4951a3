package capstanfs

import (
	"errors"
	"io"
	"os"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/wire"
)

// maxTransfer is the largest read or write that the client gets, as from a mount.
const maxTransfer = 1 << 20

var (
	errNegativeOffset = errors.New("negative offset")
	errAppendOnly     = errors.New("the file was opened with O_APPEND")
)

// Read reads at the offset and advances it. At the end of the file it returns 0 and io.EOF.
func (f *File) Read(b []byte) (n int, err error) {
	err = f.doAtOffset("read", func(c *vfs.Call) error {
		n, err = f.read(c, b, f.offset)
		f.offset += uint64(n)
		return err
	})
	if err == nil && n == 0 && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

// ReadAt reads at off. It returns io.EOF if the file ends before b is full.
func (f *File) ReadAt(b []byte, off int64) (n int, err error) {
	switch {
	case f == nil:
		return 0, os.ErrInvalid
	case off < 0:
		return 0, pathError("readat", f.name, errNegativeOffset)
	case len(b) == 0:
		return 0, nil
	}
	err = f.do("read", func(c *vfs.Call) error {
		n, err = f.read(c, b, uint64(off))
		return err
	})
	if err == nil && n < len(b) {
		return n, io.EOF
	}
	return n, err
}

func (f *File) read(c *vfs.Call, b []byte, off uint64) (total int, err error) {
	switch {
	case len(b) == 0:
		return 0, nil
	case !f.readable():
		return 0, syscall.EBADF
	case f.isDir:
		return 0, syscall.EISDIR
	}
	defer f.accessed(c)
	c.K.Uncached = f.flags&unix.O_DIRECT != 0
	for part := range slices.Chunk(b, maxTransfer) {
		n, err := c.Client.ReadInto(c.K, f.handle, part, off+uint64(total))
		total += n
		if err != nil || n < len(part) {
			return total, err
		}
	}
	return total, nil
}

// Write writes at the offset and advances it. With O_APPEND it writes at the end of the file, and
// up to 1 MiB stays in one piece whoever else appends.
func (f *File) Write(b []byte) (n int, err error) {
	err = f.doAtOffset("write", func(c *vfs.Call) error {
		n, err = f.write(c, b, f.offset)
		if f.flags&os.O_APPEND == 0 || n == 0 {
			f.offset += uint64(n)
			return err
		}
		attr, attrErr := c.Client.CachedAttr(f.handle.Ino())
		f.offset = attr.Size
		return errors.Join(err, attrErr)
	})
	return n, err
}

// WriteString is Write for a string.
func (f *File) WriteString(s string) (int, error) { return f.Write([]byte(s)) }

// WriteAt writes at off. It fails if the file was opened with O_APPEND.
func (f *File) WriteAt(b []byte, off int64) (n int, err error) {
	switch {
	case f == nil:
		return 0, os.ErrInvalid
	case f.flags&os.O_APPEND != 0:
		return 0, pathError("writeat", f.name, errAppendOnly)
	case off < 0:
		return 0, pathError("writeat", f.name, errNegativeOffset)
	case len(b) == 0:
		return 0, nil
	}
	err = f.do("write", func(c *vfs.Call) error {
		n, err = f.write(c, b, uint64(off))
		return err
	})
	return n, err
}

func (f *File) write(c *vfs.Call, b []byte, off uint64) (total int, err error) {
	if !f.writable() {
		return 0, syscall.EBADF
	}
	flags := client.WriteFlags{Append: f.flags&os.O_APPEND != 0, Sync: f.flags&unix.O_DSYNC != 0,
		Kill: !c.Creds.Capable(unix.CAP_FSETID)}
	for part := range slices.Chunk(b, maxTransfer) {
		n, err := c.Client.Write(c.K, f.handle, part, off+uint64(total), flags)
		total += n
		if err != nil {
			return total, err
		}
	}
	return total, nil
}

// Seek sets the offset. whence may also be SEEK_DATA or SEEK_HOLE. A directory can only be rewound.
func (f *File) Seek(offset int64, whence int) (at int64, err error) {
	err = f.doAtOffset("seek", func(c *vfs.Call) error {
		target, err := f.seekTarget(c, offset, whence)
		if err != nil {
			return err
		}
		if target < 0 || target > wire.MaxFileBytes {
			return syscall.EINVAL
		}
		at, f.offset = target, uint64(target)
		return nil
	})
	return at, err
}

func (f *File) seekTarget(c *vfs.Call, offset int64, whence int) (int64, error) {
	if f.isDir && (offset != 0 || whence != io.SeekStart) {
		return 0, syscall.EISDIR
	}
	switch whence {
	case io.SeekStart:
		return offset, nil
	case io.SeekCurrent:
		return int64(f.offset) + offset, nil
	case io.SeekEnd:
		attr, err := c.Client.Getattr(c.K, f.handle.Ino())
		return int64(attr.Size) + offset, err
	case unix.SEEK_DATA, unix.SEEK_HOLE:
		at, err := c.Client.Lseek(c.K, f.handle, uint64(offset), whence == unix.SEEK_HOLE)
		return int64(at), err
	}
	return 0, syscall.EINVAL
}
