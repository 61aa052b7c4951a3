package luks

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/blockdev"
)

// loopAttempts limits the races with other programs for a free loop device.
const loopAttempts = 16

// wholePagesOf returns a loop device that leaves out a device's last, partial page, or nil if it has none.
// cryptsetup refuses a volume with large sectors on a disk that was enlarged to such a size, and has no
// option to map less. The loop device claims the disk, and ends with its last user.
func wholePagesOf(device string) (_ *os.File, err error) {
	d, err := blockdev.Open(device, os.O_RDWR|os.O_EXCL|unix.O_DIRECT)
	if err != nil {
		return nil, err
	}
	defer func() { err = errors.Join(err, d.Close()) }()
	if d.Bytes%pageBytes == 0 {
		return nil, nil
	}
	config := &unix.LoopConfig{Fd: uint32(d.Fd()), Info: unix.LoopInfo64{
		Sizelimit: uint64(d.Bytes - d.Bytes%pageBytes), Flags: unix.LO_FLAGS_AUTOCLEAR | unix.LO_FLAGS_DIRECT_IO}}
	loop, err := attachLoop(config)
	if err != nil {
		return nil, fmt.Errorf("make the size of %s a multiple of %d bytes; any other needs a loop device and Linux 5.8: %w", device, pageBytes, err)
	}
	return loop, nil
}

func attachLoop(config *unix.LoopConfig) (*os.File, error) {
	for attempt := 1; ; attempt++ {
		if loop, err := tryFreeLoop(config); !errors.Is(err, unix.EBUSY) || attempt == loopAttempts {
			return loop, err
		}
	}
}

func tryFreeLoop(config *unix.LoopConfig) (*os.File, error) {
	control, err := os.OpenFile("/dev/loop-control", os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	number, err := unix.IoctlRetInt(int(control.Fd()), unix.LOOP_CTL_GET_FREE)
	if err := errors.Join(err, control.Close()); err != nil {
		return nil, err
	}
	loop, err := os.OpenFile(fmt.Sprint("/dev/loop", number), os.O_RDWR, 0)
	if err != nil {
		return nil, err
	}
	if err := unix.IoctlLoopConfigure(int(loop.Fd()), config); err != nil {
		return nil, errors.Join(err, loop.Close())
	}
	return loop, nil
}
