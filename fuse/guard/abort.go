package guard

import (
	"errors"
	"fmt"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

const connections = "/sys/fs/fuse/connections"

// Abort ends the connection of the FUSE mount at dir: whoever waits for it gets ENOTCONN, whatever its
// process does. The mount stays, and answers that. Who is not root needs fusectl.
func Abort(dir string) error {
	dev, err := devAt(dir)
	if err != nil {
		return err
	}
	if err = abort(dir, dev); errors.Is(err, unix.EPERM) {
		err = os.WriteFile(AbortFile(dev), []byte("1"), 0)
	}
	return err
}

var errOther = errors.New("another file system is mounted there")

// abort ends the connection if the device number is dev. It asks the mount nothing.
func abort(dir string, dev uint64) error {
	// A descriptor that is only a path reaches a root without a request, holds the very mount that is
	// looked at, and makes it busy: the kernel ends the connection first, and then does not unmount.
	fd, err := unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0)
	if err != nil {
		return fmt.Errorf("open %s: %w", dir, err)
	}
	defer unix.Close(fd)
	if at, err := devOf(fd); err != nil {
		return fmt.Errorf("stat %s: %w", dir, err)
	} else if at != dev {
		return fmt.Errorf("%s: %w", dir, errOther)
	}
	if err := unix.Unmount(fmt.Sprintf("/proc/self/fd/%d", fd), unix.MNT_FORCE); err != nil && err != unix.EBUSY {
		return fmt.Errorf("umount --force %s: %w", dir, err)
	}
	return nil
}

// devAt is the device number of what is mounted at dir.
func devAt(dir string) (uint64, error) {
	fd, dev, err := OpenRoot(dir)
	if err != nil {
		return 0, err
	}
	return dev, unix.Close(fd)
}

// OpenRoot returns an O_PATH descriptor and the device number of what is mounted at dir. It works on
// a dead or hung mount. No other file system gets that number while the descriptor is open.
func OpenRoot(dir string) (fd int, dev uint64, err error) {
	if fd, err = unix.Open(dir, unix.O_PATH|unix.O_CLOEXEC, 0); err != nil {
		return -1, 0, fmt.Errorf("open %s: %w", dir, err)
	}
	if dev, err = devOf(fd); err != nil {
		return -1, 0, errors.Join(fmt.Errorf("stat %s: %w", dir, err), unix.Close(fd))
	}
	return fd, dev, nil
}

// devOf asks for nothing that the file system would be asked for.
func devOf(fd int) (uint64, error) {
	var st unix.Statx_t
	if err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_DONT_SYNC, 0, &st); err != nil {
		return 0, err
	}
	return unix.Mkdev(st.Dev_major, st.Dev_minor), nil
}

// abortLiving is abort for a connection that is known to live, with a second way: by its number, for
// who is not root and for mounts that have no path any more.
func abortLiving(dir string, dev uint64) error {
	err := abort(dir, dev)
	if err == nil {
		return nil
	}
	if err2 := AbortDevice(dev); err2 != nil {
		return errors.Join(err, err2)
	}
	return nil
}

// AbortFile is what ends the connection when it is written to, where fusectl is mounted.
func AbortFile(dev uint64) string {
	return fmt.Sprintf("%s/%d/abort", connections, unix.Minor(dev))
}

// AbortDevice ends the connection with the device number dev, which must live. Where nobody has mounted
// fusectl, it is mounted for this thread alone.
func AbortDevice(dev uint64) error {
	file := AbortFile(dev)
	err := os.WriteFile(file, []byte("1"), 0)
	if !errors.Is(err, os.ErrNotExist) {
		return err
	}
	done := make(chan error)
	go func() {
		runtime.LockOSThread() // never unlocked: the thread and its mounts end with this function
		done <- func() error {
			if err := unix.Unshare(unix.CLONE_NEWNS); err != nil {
				return fmt.Errorf("%s is not mounted, and cannot be: %w", connections, err)
			}
			if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil {
				return fmt.Errorf("a name space of mounts: %w", err)
			}
			if err := unix.Mount("fusectl", connections, "fusectl", 0, ""); err != nil {
				return fmt.Errorf("mount %s: %w", connections, err)
			}
			return os.WriteFile(file, []byte("1"), 0)
		}()
	}()
	return <-done
}
