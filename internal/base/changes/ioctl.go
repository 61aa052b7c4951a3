package changes

import (
	"encoding/binary"
	"fmt"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/wire"
)

const (
	// Ioctl is _IOR(0xca, 8, [PageBytes]byte) on an open directory. The first call subscribes to it, until it
	// is closed. Each call waits for a moment, and returns the length of a page and that page.
	Ioctl     = 2<<30 | PageBytes<<16 | 0xca08
	PageBytes = 16000
	// PageEvents, and one more, fit into a page whatever their names.
	PageEvents = 44
)

type page struct{ Events []Event }

// EncodePage returns the result of the ioctl.
func EncodePage(events []Event) []byte {
	b, _ := wire.Append(make([]byte, 4), &page{events}) // it never fails
	binary.NativeEndian.PutUint32(b, uint32(len(b)-4))
	return b
}

// Read returns the next events of an open directory, which may be none. It fails with ENOTTY on other file
// systems, and on mounts before version 0.5.0.
func Read(fd int) ([]Event, error) {
	b := make([]byte, PageBytes)
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, uintptr(fd), Ioctl, uintptr(unsafe.Pointer(&b[0]))); errno != 0 {
		return nil, errno
	}
	var p page
	if err := wire.Unmarshal(b[4:][:min(binary.NativeEndian.Uint32(b), PageBytes-4)], &p); err != nil {
		return nil, fmt.Errorf("decode the mount's events: %w", err)
	}
	return p.Events, nil
}
