// Package syncwrite makes durable writes to a file without blocking a thread.
//
// A thread that waits in fdatasync makes Go hand its processor to another thread and take it back,
// which costs several times the write. Here the write is submitted with Linux's AIO, O_DIRECT and
// O_DSYNC. Its goroutine then waits for an eventfd in Go's poller, as it would for a socket. AIO is
// used, not io_uring, because container runtimes and many sites forbid the latter.
package syncwrite

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"runtime"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// request is struct iocb of <linux/aio_abi.h> on a little-endian machine.
type request struct {
	_       uint64 // aio_data
	_       uint32 // aio_key
	_       uint32 // aio_rw_flags
	opcode  uint16
	_       int16 // aio_reqprio
	fd      uint32
	buf     uint64
	bytes   uint64
	offset  int64
	_       uint64
	flags   uint32
	eventFD uint32
}

const (
	opcodeWrite = 1 // IOCB_CMD_PWRITE
	flagEventFD = 1 // IOCB_FLAG_RESFD
)

// completion is struct io_event.
type completion struct {
	_, _   uint64
	result int64
	_      int64
}

// File is open for one write at a time.
type File struct {
	file    *os.File
	context uintptr
	event   *os.File // signalled at each completion
	poller  syscall.RawConn
	pinner  runtime.Pinner

	request  request
	list     [1]*request
	done     completion
	step     func(uintptr) bool
	inFlight bool
	errno    syscall.Errno
}

// Open opens an existing file. It fails where the kernel has no AIO to spare, and on file systems other
// than ext4 and XFS: those two are known to sync an asynchronous write before they report it.
func Open(path string) (_ *File, err error) {
	f := &File{}
	defer func() {
		if err != nil {
			err = errors.Join(fmt.Errorf("asynchronous writes to %s: %w", path, err), f.Close())
		}
	}()
	if f.file, err = os.OpenFile(path, os.O_WRONLY|unix.O_DIRECT|unix.O_DSYNC, 0); err != nil {
		return nil, err
	}
	var host unix.Statfs_t
	if err := unix.Fstatfs(int(f.file.Fd()), &host); err != nil {
		return nil, err
	}
	if host.Type != unix.EXT4_SUPER_MAGIC && host.Type != unix.XFS_SUPER_MAGIC {
		return nil, errors.ErrUnsupported
	}
	if BuffersDirectWrites(f.file) { // io_submit itself would wait for the disk
		return nil, errors.ErrUnsupported
	}
	if _, _, errno := unix.Syscall(unix.SYS_IO_SETUP, 1, uintptr(unsafe.Pointer(&f.context)), 0); errno != 0 {
		return nil, os.NewSyscallError("io_setup", errno)
	}
	event, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	f.event = os.NewFile(uintptr(event), "eventfd")
	if f.poller, err = f.event.SyscallConn(); err != nil {
		return nil, err
	}
	f.request = request{opcode: opcodeWrite, fd: uint32(f.file.Fd()), flags: flagEventFD, eventFD: uint32(event)}
	f.list[0] = &f.request
	f.step = f.advance
	return f, nil
}

// BuffersDirectWrites reports whether ext4 ignores O_DIRECT, because it encrypts the file in the page
// cache. It does not if the block layer encrypts, as on Linux 7.3 or with the mount option inlinecrypt.
func BuffersDirectWrites(f *os.File) bool {
	var st unix.Statx_t
	err := unix.Statx(int(f.Fd()), "", unix.AT_EMPTY_PATH, unix.STATX_DIOALIGN, &st)
	return err == nil && st.Attributes&unix.STATX_ATTR_ENCRYPTED != 0 && st.Dio_offset_align == 0
}

// WriteAt returns when p is on stable storage. Its address, its length and off must be multiples of
// the device's sector size.
func (f *File) WriteAt(p []byte, off int64) (int, error) {
	if len(p) == 0 {
		return 0, nil
	}
	f.pinner.Pin(&p[0])
	defer f.pinner.Unpin()
	f.request.buf = uint64(uintptr(unsafe.Pointer(&p[0])))
	f.request.bytes = uint64(len(p))
	f.request.offset = off
	f.errno = 0
	err := f.poller.Read(f.step)
	written := 0
	switch {
	case err != nil:
	case f.errno != 0:
		err = f.errno
	case f.done.result < 0:
		err = syscall.Errno(-f.done.result)
	case f.done.result < int64(len(p)):
		written, err = int(f.done.result), io.ErrShortWrite
	default:
		return len(p), nil
	}
	return written, &fs.PathError{Op: "write", Path: f.file.Name(), Err: err}
}

// advance submits the write at its first call, and later reports whether it has ended. The poller is
// edge-triggered and sees each completion, so nobody has to read the eventfd.
func (f *File) advance(uintptr) (ended bool) {
	if !f.inFlight {
		f.errno = f.submit()
		f.inFlight = f.errno == 0
		return !f.inFlight
	}
	// With a minimum of no events, the call does not wait.
	n, _, errno := unix.RawSyscall6(unix.SYS_IO_GETEVENTS, f.context, 0, 1, uintptr(unsafe.Pointer(&f.done)), 0, 0)
	f.errno = errno
	f.inFlight = errno == 0 && n == 0
	return !f.inFlight
}

// submit can wait for a frozen file system, its journal or a full device queue. So it must tell Go's
// scheduler, or the whole process would wait with it.
func (f *File) submit() syscall.Errno {
	_, _, errno := unix.Syscall(unix.SYS_IO_SUBMIT, f.context, 1, uintptr(unsafe.Pointer(&f.list)))
	return errno
}

// Close must not be called during a write.
func (f *File) Close() error {
	var errs []error
	if f.context != 0 {
		if _, _, errno := unix.Syscall(unix.SYS_IO_DESTROY, f.context, 0, 0); errno != 0 {
			errs = append(errs, os.NewSyscallError("io_destroy", errno))
		}
		f.context = 0
	}
	for _, file := range []*os.File{f.event, f.file} {
		if file != nil {
			errs = append(errs, file.Close())
		}
	}
	return errors.Join(errs...)
}
