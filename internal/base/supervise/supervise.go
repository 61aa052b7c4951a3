// Package supervise keeps child processes running.
package supervise

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rs/zerolog"
)

const (
	firstDelay = 500 * time.Millisecond
	maxDelay   = 30 * time.Second // a child that ran this long starts over at firstDelay
	stopGrace  = 20 * time.Second // between SIGTERM and SIGKILL
	killGrace  = 5 * time.Second  // after that, a child that hangs on a disk is left behind
)

// Command returns the program and arguments for the next start. An error counts as a crash.
type Command func(context.Context) ([]string, error)

// Child is a process that is restarted whenever it ends. It dies with its parent.
type Child struct {
	name    string
	cancel  context.CancelFunc
	done    chan struct{}
	process atomic.Pointer[os.Process]
}

// Start runs the command until Stop, with this process's standard error as its output. It calls
// exited with the command line whenever a process has ended.
func Start(name string, command Command, exited func(argv []string), log zerolog.Logger) *Child {
	ctx, cancel := context.WithCancel(context.Background())
	c := &Child{name: name, cancel: cancel, done: make(chan struct{})}
	go func() {
		// The parent-death signal fires when the thread that forked ends, so it must not end early.
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		defer close(c.done)
		for delay := time.Duration(0); ctx.Err() == nil; {
			began := time.Now()
			err := c.run(ctx, command, exited)
			if ctx.Err() != nil {
				log.Info().Str("child", name).Msg("stopped")
				return
			}
			delay = nextDelay(delay, time.Since(began))
			log.Error().Str("child", name).Err(err).Msgf("not running; next start in %v", delay)
			select {
			case <-time.After(delay):
			case <-ctx.Done():
			}
		}
	}()
	return c
}

func nextDelay(last, ran time.Duration) time.Duration {
	if ran >= maxDelay {
		return firstDelay
	}
	return min(max(2*last, firstDelay), maxDelay)
}

func (c *Child) run(ctx context.Context, command Command, exited func([]string)) error {
	argv, err := command(ctx)
	if err != nil {
		return err
	}
	cmd := exec.CommandContext(ctx, argv[0], argv[1:]...)
	cmd.Stdout, cmd.Stderr = os.Stderr, os.Stderr
	// In a session of its own, Ctrl-C reaches only the parent, which stops its children in order.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return cmd.Process.Signal(syscall.SIGTERM) }
	cmd.WaitDelay = stopGrace
	if err := cmd.Start(); err != nil {
		return err
	}
	c.process.Store(cmd.Process)
	defer exited(argv)
	return cmd.Wait()
}

// Signal sends sig to the process if it is running.
func (c *Child) Signal(sig os.Signal) error {
	if p := c.process.Load(); p != nil {
		if err := p.Signal(sig); err != nil && !errors.Is(err, os.ErrProcessDone) {
			return fmt.Errorf("signal %s: %w", c.name, err)
		}
	}
	return nil
}

// Stop ends the children together and waits for them.
func Stop(children ...*Child) error {
	for _, c := range children {
		c.cancel()
	}
	deadline := time.After(stopGrace + killGrace)
	for _, c := range children {
		select {
		case <-c.done:
		case <-deadline:
			return fmt.Errorf("%s does not stop: it hangs in the kernel", c.name)
		}
	}
	return nil
}
