// Package mountapi replaces a mount by another, with the system calls of Linux 5.2 and later.
package mountapi

import (
	"errors"

	"golang.org/x/sys/unix"
)

const (
	moveBeneath = 0x200 // MOVE_MOUNT_BENEATH, of Linux 6.5
	moveFlags   = unix.MOVE_MOUNT_F_EMPTY_PATH | unix.MOVE_MOUNT_T_SYMLINKS
)

// Replace puts a detached mount in the place of the one at dir.
func Replace(dir string, detached int) error {
	err := unix.MoveMount(detached, "", unix.AT_FDCWD, dir, moveFlags|moveBeneath)
	beneath := err == nil
	if !beneath && !errors.Is(err, unix.EINVAL) { // an older kernel, or a parent that propagates to dir itself
		return err
	}
	if err := unix.Unmount(dir, unix.MNT_DETACH); err != nil || beneath {
		return err
	}
	return unix.MoveMount(detached, "", unix.AT_FDCWD, dir, moveFlags)
}
