package fuse

import (
	"time"

	"golang.org/x/sys/unix"
)

var chowns = append([]int{unix.SYS_FCHOWN, unix.SYS_FCHOWNAT}, oldChowns...)

// inChown tells chown(-1, -1) from a write that clears set-id bits. Both arrive as a SETATTR of nothing.
func inChown(thread uint32) bool {
	for range 100 {
		if line, running := readCall(thread); !running {
			return isCall(line, chowns)
		}
		time.Sleep(100 * time.Microsecond) // it has yet to sleep for the reply
	}
	return false
}
