package localmount

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"syscall"
	"time"
)

// usersPatience is how long a shutdown waits for the programs on a mount. By default systemd kills a
// service after 90 s.
const usersPatience = 95 * time.Second

// FinishAll is for a shutdown, while the network is still up. It waits for the programs on this user's mounts
// to end, makes all changes durable, and unmounts. It fails if a change may be lost.
//
// A mount may be left at that time: systemd does not order all mounts after their users, and tries each only once.
func FinishAll(ctx context.Context, warn func(error)) error {
	sockets, err := filepath.Glob(ControlSocket("*:*"))
	if err != nil {
		return err
	}
	failures := make([]error, len(sockets))
	var all sync.WaitGroup
	for i, socket := range sockets {
		all.Go(func() { failures[i] = finish(ctx, socket, warn) })
	}
	all.Wait()
	return errors.Join(failures...)
}

// finish also flushes a mount that is detached, or only in other namespaces.
func finish(ctx context.Context, socket string, warn func(error)) error {
	points, err := pointsOf(socket)
	if err != nil {
		return err
	}
	isUsed := func(point string) bool {
		if len(usersOf(point)) > 0 {
			return true
		}
		stopping, err := hasStoppingServices(ctx, point)
		if err != nil {
			warn(err)
		}
		return stopping
	}
	for end := time.Now().Add(usersPatience); slices.ContainsFunc(points, isUsed) && time.Now().Before(end) && ctx.Err() == nil; {
		time.Sleep(100 * time.Millisecond)
	}
	var status mountStatus
	if err := Ask(ctx, socket, "status", &status); isGone(err) {
		return nil
	}
	if err := flush(ctx, socket, status.Data.Buffered); err != nil && !isGone(err) {
		return fmt.Errorf("the mount at %q may lose buffered writes: %w", points, err)
	}
	for _, point := range slices.Backward(points) { // which ends its sessions, so other hosts need not wait for them
		if err := FlushAndUnmount(ctx, point, warn); err != nil {
			warn(err)
		}
	}
	return nil
}

func isGone(err error) bool {
	return errors.Is(err, os.ErrNotExist) || errors.Is(err, syscall.ECONNREFUSED)
}

// pointsOf lists where the mount with a control socket is attached, and not covered.
func pointsOf(socket string) (points []string, _ error) {
	all, err := List()
	for _, m := range all {
		if m.IsCapstan() && ControlSocket(m.Dev) == socket && m.isOnTop() {
			points = append(points, m.Point)
		}
	}
	return points, err
}
