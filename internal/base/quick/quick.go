// Package quick makes short system calls without telling Go's scheduler.
//
// The usual way wakes the runtime's monitor thread, which then looks every 20 µs whether the call has
// ended. In a process that sleeps between requests, that costs three thread switches or more. But a
// quick call keeps its processor and holds up garbage collection. So it must end soon, and must never
// wait for this process.
package quick

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// Write is write(2). p must not be empty.
func Write(fd int, p []byte) (int, error) {
	return result(unix.RawSyscall(unix.SYS_WRITE, uintptr(fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p))))
}

// ReadStart is pread(2) at offset 0. p must not be empty.
func ReadStart(fd int, p []byte) (int, error) {
	return result(unix.RawSyscall6(unix.SYS_PREAD64, uintptr(fd), uintptr(unsafe.Pointer(&p[0])), uintptr(len(p)), 0, 0, 0))
}

func result(n, _ uintptr, errno unix.Errno) (int, error) {
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
