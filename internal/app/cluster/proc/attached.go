package proc

import (
	"context"
	"errors"
	"os"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// ErrParentGone is the cause of a WhileAwaited context that has ended.
var ErrParentGone = errors.New("the command that waited for this process has ended")

// WhileAwaited returns a context that ends if the parent stops waiting for NotifyParent.
func WhileAwaited(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	fd, err := strconv.Atoi(os.Getenv(readyEnv))
	done := make(chan struct{})
	go func() {
		defer close(done)
		for err == nil && ctx.Err() == nil {
			pipe := []unix.PollFd{{Fd: int32(fd)}}
			if _, err := unix.Poll(pipe, 0); err == nil && pipe[0].Revents&unix.POLLERR != 0 {
				cancel(ErrParentGone)
			}
			select {
			case <-ctx.Done():
			case <-time.After(100 * time.Millisecond):
			}
		}
	}()
	return ctx, func() { cancel(nil); <-done }
}
