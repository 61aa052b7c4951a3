package guard

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// logWait is how long a blocked log delays the rescue of a mount, for each line.
const logWait = 250 * time.Millisecond

// unwritten bounds the lines that wait for a blocked log. Further ones are dropped.
var unwritten = make(chan struct{}, 8)

// logTo writes a line to a log that may be blocked.
func logTo(fd int, format string, args ...any) {
	select {
	case unwritten <- struct{}{}:
	default:
		return
	}
	line := fmt.Appendf(nil, format, args...)
	done := make(chan struct{})
	go func() {
		_, _ = unix.Write(fd, line) // there is no other place to report to
		<-unwritten
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(logWait):
	}
}
