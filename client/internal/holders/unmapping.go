package holders

import (
	"fmt"
	"os"
	"strings"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// unmapWaits reports whether munmap and exit wait until the mount has answered the write-back of a mapping.
// Before Linux 6.16 the kernel wrote copies of the pages, and did not wait.
var unmapWaits = sync.OnceValue(func() bool {
	var system unix.Utsname
	var major, minor int
	if unix.Uname(&system) != nil {
		return false
	}
	_, err := fmt.Sscanf(unix.ByteSliceToString(system.Release[:]), "%d.%d", &major, &minor)
	return err == nil && (major > 6 || major == 6 && minor >= 16)
})

// mayBeUnmapping reports whether a process may wait for the write-back of a mapping that /proc lists no more.
// That wait is uninterruptible, so a thread is cleared once it is seen in any other sleep.
func mayBeUnmapping(pid uint32) bool {
	const looks, pause = 20, time.Millisecond
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	for _, thread := range namesIn(dir) {
		for look := 0; !rests(dir + thread); look++ {
			if look == looks {
				return true
			}
			time.Sleep(pause)
		}
	}
	return false
}

// rests reports whether a thread sleeps interruptibly, is stopped, or has ended.
func rests(dir string) bool {
	status, err := os.ReadFile(dir + "/status")
	if err != nil {
		return !os.IsPermission(err)
	}
	_, state, _ := strings.Cut(string(status), "\nState:\t")
	return strings.IndexAny(state, "STtZX") == 0
}
