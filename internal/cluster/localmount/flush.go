package localmount

import (
	"context"
	"fmt"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/admin"
)

const (
	flushLimit = 20 * time.Second
	exitLimit  = 2 * time.Second // a bind mount elsewhere keeps the process running
)

// FlushAndUnmount unmounts dir once its changes are durable, and lets the mount process close its
// sessions, so that the host can be switched off next. The kernel waits for neither. A failed flush
// goes to warn and does not prevent the unmount.
func FlushAndUnmount(ctx context.Context, dir string, warn func(error)) error {
	var status struct {
		PID int `json:"pid"`
	}
	m, err := At(dir)
	if err != nil || m == nil || Ask(ctx, ControlSocket(m.Dev), "status", &status) != nil {
		return Unmount(dir, Normal) // which explains, or removes a mount whose process is gone
	}
	ctx, cancel := context.WithTimeout(ctx, flushLimit)
	defer cancel()
	if _, err := admin.Call(ctx, ControlSocket(m.Dev), "sync", nil); err != nil {
		warn(fmt.Errorf("%s: buffered writes may be lost: %w", dir, err))
	}
	if err := Unmount(dir, Normal); err != nil {
		return err
	}
	for end := time.Now().Add(exitLimit); runs(status.PID) && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

// runs reports whether a process exists and is no zombie.
func runs(pid int) bool {
	_, err := unix.Readlink(fmt.Sprintf("/proc/%d/exe", pid), make([]byte, 1))
	return err == nil
}
