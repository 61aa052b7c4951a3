package batchio

import (
	"bufio"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// File is an open batch file. Its errors are bare errnos.
type File struct {
	fd      descriptor
	results *bufio.Reader
}

type descriptor int

func (fd descriptor) Read(b []byte) (int, error) {
	n, err := unix.Read(int(fd), b)
	if n == 0 {
		return 0, io.EOF
	}
	return max(n, 0), err
}

// Open opens the batch file of a directory.
func Open(dir string) (*File, error) {
	fd, err := unix.Open(dir+"/"+FileName, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, err
	}
	return &File{descriptor(fd), bufio.NewReaderSize(descriptor(fd), 64<<10)}, nil
}

// Close drops the results that were not read.
func (f *File) Close() error { return unix.Close(int(f.fd)) }

// Submit queues items, in as many calls as they need.
func (f *File) Submit(items ...Item) error {
	var b []byte
	for _, it := range items {
		before := len(b)
		if b = it.Append(b); len(b) > MaxSubmitBytes {
			if err := f.SubmitBytes(b[:before]); err != nil {
				return err
			}
			b = b[before:]
		}
	}
	return f.SubmitBytes(b)
}

// SubmitBytes queues encoded items.
func (f *File) SubmitBytes(b []byte) error {
	if len(b) > MaxSubmitBytes {
		return syscall.E2BIG
	}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(f.fd), uintptr(SubmitIoctl(len(b))), uintptr(unsafe.Pointer(unsafe.SliceData(b))))
	if errno != 0 {
		return errno
	}
	return nil
}

// Next returns the result of the oldest item, or io.EOF if there is none.
func (f *File) Next() (Result, error) { return ReadResult(f.results) }

// ReadResult decodes one result.
func ReadResult(from io.Reader) (Result, error) {
	var h [HeaderBytes]byte
	if _, err := io.ReadFull(from, h[:]); err != nil {
		return Result{}, err
	}
	size := binary.NativeEndian.Uint32(h[4:])
	if size > MaxResultBytes {
		return Result{}, fmt.Errorf("a result of %d bytes: %w", size, syscall.EPROTO)
	}
	r := Result{syscall.Errno(binary.NativeEndian.Uint32(h[:])), make([]byte, size)}
	_, err := io.ReadFull(from, r.Data)
	return r, err
}

// Read reads up to MaxQueued items below a directory. It leaves Declined ones to the caller.
func Read(dir string, items ...Item) (results []Result, err error) {
	f, err := Open(dir)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if err := f.Submit(items...); err != nil {
		return nil, err
	}
	for range items {
		r, err := f.Next()
		if err != nil {
			return nil, err
		}
		results = append(results, r)
	}
	return results, nil
}
