package main

import (
	"errors"
	"fmt"
	"os"

	"golang.org/x/sys/unix"
)

// tryMount makes and removes a FUSE mount. Where that fails, every mount test would be skipped.
func tryMount() (err error) {
	if os.Geteuid() != 0 {
		return errors.New("they need root; run them with sudo")
	}
	device, err := os.OpenFile("/dev/fuse", os.O_RDWR, 0)
	if err != nil {
		return fmt.Errorf("%w; run modprobe fuse, or give the container this device", err)
	}
	defer func() { err = errors.Join(err, device.Close()) }()
	dir, err := os.MkdirTemp("", "capstan-mount")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Rmdir(dir)) }()
	options := fmt.Sprintf("fd=%d,rootmode=40000,user_id=0,group_id=0", device.Fd())
	if err := unix.Mount("testrun", dir, "fuse", 0, options); err != nil {
		return fmt.Errorf("mount: %w; a container needs CAP_SYS_ADMIN", err)
	}
	return unix.Unmount(dir, unix.MNT_DETACH)
}
