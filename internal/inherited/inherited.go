// Package inherited keeps the descriptors that a process has inherited from its children. The reader of such
// a pipe would wait for them to end, and a file of a mount would block that mount's own helpers.
//
// It imports nothing of Capstan, since the helpers of a mount start before its packages are initialised.
package inherited

import (
	"fmt"
	"math"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

const firstInherited = 3

// CloseOnExec marks all descriptors but standard input, output and error.
func CloseOnExec() error {
	if unix.CloseRange(firstInherited, math.MaxUint32, unix.CLOSE_RANGE_CLOEXEC) == nil {
		return nil
	}
	return markEach() // before Linux 5.11, or under a seccomp filter of that time
}

func markEach() error {
	open, err := os.ReadDir("/proc/self/fd")
	if err != nil {
		return fmt.Errorf("list the open descriptors: %w", err)
	}
	for _, entry := range open {
		if fd, err := strconv.Atoi(entry.Name()); err == nil && fd >= firstInherited {
			unix.CloseOnExec(fd)
		}
	}
	return nil
}
