package blockdev

import (
	"errors"
	"io/fs"
	"math"
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// fitrim is FITRIM of <linux/fs.h>, which package unix lacks.
const fitrim = 0xc0185879

// Erase makes the device blank, as Wipe does. It also asks the disk to discard all content, and
// reports whether it did. The first sector goes last, so that its label still says whose the device
// is if this is interrupted.
func (d *Device) Erase() (discarded bool, err error) {
	const labelBytes = 512
	span := [2]uint64{sampleBytes, uint64(d.Bytes - sampleBytes)}
	_, _, errno := unix.Syscall(unix.SYS_IOCTL, d.Fd(), unix.BLKDISCARD, uintptr(unsafe.Pointer(&span)))
	zeros := make([]byte, sampleBytes)
	for _, at := range d.sampleOffsets() {
		end := min(at+sampleBytes, d.Bytes)
		at = max(at, labelBytes)
		if _, err := d.WriteAt(zeros[:end-at], at); err != nil {
			return false, err
		}
	}
	if err := d.Sync(); err != nil {
		return false, err
	}
	if _, err := d.WriteAt(zeros[:labelBytes], 0); err != nil {
		return false, err
	}
	return errno == 0, d.Sync()
}

// Trim asks the disk under dir to discard the free blocks of that file system. It needs root.
func Trim(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	err = unix.Syncfs(int(f.Fd())) // blocks are free once the journal has their release
	span := [3]uint64{0, math.MaxUint64, 0}
	if _, _, errno := unix.Syscall(unix.SYS_IOCTL, f.Fd(), fitrim, uintptr(unsafe.Pointer(&span))); errno != 0 {
		err = &fs.PathError{Op: "trim", Path: dir, Err: errno}
	}
	return errors.Join(err, f.Close())
}
