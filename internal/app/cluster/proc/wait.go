package proc

import (
	"errors"
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// Wait blocks until the process has ended. It need not be a child.
func (p Process) Wait() error {
	fd, err := unix.PidfdOpen(p.PID, 0)
	if err == nil {
		defer func() { _ = unix.Close(fd) }()
	}
	if !p.Alive() { // checked after the open, which may have found a reused pid
		return nil
	}
	if errors.Is(err, unix.ENOSYS) { // before Linux 5.3
		for p.Alive() {
			time.Sleep(100 * time.Millisecond)
		}
		return nil
	}
	if err == nil {
		for err = unix.EINTR; errors.Is(err, unix.EINTR); {
			_, err = unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLIN}}, -1)
		}
	}
	if err != nil {
		return fmt.Errorf("wait for %s (pid %d): %w", p.Name, p.PID, err)
	}
	return nil
}
