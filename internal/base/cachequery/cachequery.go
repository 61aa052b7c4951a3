// Package cachequery defines the ioctl that asks a mount how much of an open file its disk cache has.
package cachequery

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

const (
	// Ioctl is _IOWR(0xca, 3, Query).
	Ioctl = 0xc020ca03
	// MaxLength limits the work of one call.
	MaxLength = 64 << 20
)

// Query is the argument. Bytes beyond the end of the file, and those of an inline file, are in neither count.
type Query struct {
	Offset, Length  uint64
	Stored, Missing uint64 // the answer
}

// Ask fails with ENODATA if the mount has no disk cache, and with ENOTTY if it is older than version 0.4.0.
func Ask(fd int, offset, length uint64) (Query, error) {
	q := Query{Offset: offset, Length: length}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), Ioctl, uintptr(unsafe.Pointer(&q))); errno != 0 {
		return Query{}, errno
	}
	return q, nil
}
