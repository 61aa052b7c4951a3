package localmount

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sys/unix"
)

const (
	flushLimit = 20 * time.Second
	exitLimit  = 2 * time.Second // a copy in another mount namespace keeps the process running
)

// FlushAndUnmount unmounts dir once its changes are durable, and lets the mount process close its
// sessions, so that the host can be switched off next. The kernel waits for neither. A failed flush
// goes to warn and does not prevent the unmount.
func FlushAndUnmount(ctx context.Context, dir string, warn func(error)) error {
	return FlushAround(ctx, dir, warn, func() error { return Unmount(dir, Normal) })
}

// FlushAround is FlushAndUnmount with another way to unmount.
func FlushAround(ctx context.Context, dir string, warn func(error), unmount func() error) error {
	var status mountStatus
	m, err := At(dir)
	if err != nil || m == nil || !m.IsCapstan() {
		return unmount() // which explains
	}
	if err := m.awaitStatus(ctx, &status); err != nil {
		if !errors.Is(err, errNoSocket) {
			warn(fmt.Errorf("%s: %w", dir, err))
		}
		return unmount()
	}
	if err := flush(ctx, ControlSocket(m.Dev), status.Data.Buffered); err != nil {
		warn(fmt.Errorf("%s: buffered writes may be lost: %w", dir, err))
	}
	if !m.isOnTop() {
		return fmt.Errorf("%s was unmounted or covered during the flush", dir)
	}
	if err := unmount(); err != nil {
		return err
	}
	if all, err := List(); err == nil && slices.ContainsFunc(all, func(other Info) bool { return other.Dev == m.Dev }) {
		return nil // a bind mount keeps the process running
	}
	for end := time.Now().Add(exitLimit); runs(status.PID) && time.Now().Before(end); {
		time.Sleep(5 * time.Millisecond)
	}
	return nil
}

var (
	// ErrDead says that nobody can tell any more whether a mount has stored its last changes.
	ErrDead = errors.New("its process has ended, and what was not synced may be lost; `capstan events --kind client` names the files")

	errNoSocket = errors.New("the mount has no control socket for this user")
)

// IsDead reports whether the process of the mount is gone. It waits a while for a successor.
func (m *Info) IsDead() bool { return m.probe() == mountDead }

// awaitStatus gives the successor of a crashed process time to answer.
func (m *Info) awaitStatus(ctx context.Context, status *mountStatus) error {
	for end := time.Now().Add(probeTimeout); ; time.Sleep(20 * time.Millisecond) {
		err := Ask(ctx, ControlSocket(m.Dev), "status", status)
		switch {
		case err == nil || errors.Is(err, context.DeadlineExceeded) || ctx.Err() != nil:
			return err
		case m.IsDead():
			return ErrDead
		case !m.HasControlSocket() && Ask(ctx, ControlSocket(m.Dev), "status", status) != nil:
			return errNoSocket
		case time.Now().After(end):
			return fmt.Errorf("its process does not answer: %w", err)
		}
	}
}

type mountStatus struct {
	PID  int `json:"pid"`
	Data struct {
		Buffered int64 `json:"buffered_bytes"`
	} `json:"data"`
}

// flush waits for a mount's changes for as long as its buffered bytes become fewer.
func flush(ctx context.Context, socket string, buffered int64) error {
	for {
		round, cancel := context.WithTimeout(ctx, flushLimit)
		deadline, _ := round.Deadline()
		err := Flush(round, socket)
		cancel()
		var status mountStatus
		if err == nil || time.Now().Before(deadline) || Ask(ctx, socket, "status", &status) != nil || status.Data.Buffered >= buffered {
			return err
		}
		buffered = status.Data.Buffered
	}
}

// runs reports whether a process exists and is no zombie.
func runs(pid int) bool {
	_, err := unix.Readlink(fmt.Sprintf("/proc/%d/exe", pid), make([]byte, 1))
	return err == nil
}
