// Package blockdev opens raw block devices, tells whether they are blank, and wipes them.
package blockdev

import (
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Device is an open block device.
type Device struct {
	*os.File
	Bytes int64
}

// Is reports whether path is meant as a device: a device node, or a missing name under /dev.
func Is(path string) bool {
	if st, err := os.Stat(path); err == nil {
		return st.Mode()&os.ModeDevice != 0
	}
	path = filepath.Clean(path)
	return strings.HasPrefix(path, "/dev/") && !strings.HasPrefix(path, "/dev/shm/")
}

// busyWait covers the time for which a killed process still holds its device.
const busyWait = time.Second

// Open opens a block device. With os.O_EXCL the kernel refuses one that is in use, and keeps
// mounts and other exclusive users away until Close.
func Open(path string, flags int) (*Device, error) {
	st, err := os.Stat(path)
	if err != nil {
		return nil, err
	}
	if st.Mode().Type() != os.ModeDevice {
		return nil, fmt.Errorf("%s is not a block device", path)
	}
	f, err := os.OpenFile(path, flags, 0)
	for began := time.Now(); errors.Is(err, unix.EBUSY); f, err = os.OpenFile(path, flags, 0) {
		if time.Since(began) > busyWait {
			return nil, fmt.Errorf("%s is in use by a mount, a running OSD, swap, LVM or RAID: %w", path, unix.EBUSY)
		}
		time.Sleep(busyWait / 20)
	}
	if err != nil {
		return nil, err
	}
	d := &Device{File: f}
	if d.Bytes, err = f.Seek(0, io.SeekEnd); err == nil && flags&os.O_RDWR != 0 {
		err = d.checkWritable()
	}
	if err != nil {
		return nil, errors.Join(err, f.Close())
	}
	return d, nil
}

func (d *Device) checkWritable() error {
	readOnly, err := unix.IoctlGetUint32(int(d.Fd()), unix.BLKROGET)
	if err == nil && readOnly != 0 {
		return fmt.Errorf("%s is read-only", d.Name())
	}
	return err
}

// OpenDirect opens the same device again, for reads and writes that bypass the page cache.
func (d *Device) OpenDirect() (*os.File, error) {
	fd, err := unix.Open(fmt.Sprint("/proc/self/fd/", d.Fd()), unix.O_RDWR|unix.O_DIRECT|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, fmt.Errorf("open %s for direct I/O: %w", d.Name(), err)
	}
	return os.NewFile(uintptr(fd), d.Name()), nil
}

// WithSize lists the devices and partitions of exactly that size, without opening any.
func WithSize(bytes int64) (paths []string, err error) {
	const class = "/sys/class/block"
	entries, err := os.ReadDir(class)
	for _, e := range entries {
		sectors, err := os.ReadFile(filepath.Join(class, e.Name(), "size")) // it may have gone
		if err == nil && strings.TrimSpace(string(sectors)) == strconv.FormatInt(bytes/512, 10) {
			paths = append(paths, "/dev/"+strings.ReplaceAll(e.Name(), "!", "/"))
		}
	}
	return paths, err
}
