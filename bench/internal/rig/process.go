package rig

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"syscall"
	"time"
)

// Self is this program, for the parts of a measurement that need a process of their own.
const Self = "/proc/self/exe"

// Command gives the process a group of its own. Ctrl-C then reaches only this program, which stops
// its children in order.
func Command(args ...string) *exec.Cmd {
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stderr, cmd.SysProcAttr = os.Stderr, &syscall.SysProcAttr{Setpgid: true}
	return cmd
}

// Start starts a Command, which is stopped at the end of the Scope if it still runs.
func Start(cmd *exec.Cmd) (wait func() error) {
	done := make(chan struct{})
	mu.Lock()
	err := cmd.Start()
	if err == nil {
		undo = append(undo, func() error { return stop(cmd, done) })
	}
	mu.Unlock()
	Must(err)
	go func() {
		if err = cmd.Wait(); err != nil {
			err = fmt.Errorf("%s: %w", cmd, err)
		}
		close(done)
	}()
	return func() error { <-done; return err }
}

func stop(cmd *exec.Cmd, done <-chan struct{}) error {
	for _, signal := range []syscall.Signal{syscall.SIGTERM, syscall.SIGKILL} {
		select {
		case <-done:
			return nil
		default:
			_ = syscall.Kill(-cmd.Process.Pid, signal) // fails if it has just ended
		}
		select {
		case <-done:
			return nil
		case <-time.After(30 * time.Second):
		}
	}
	return fmt.Errorf("%s (pid %d) does not end", cmd, cmd.Process.Pid)
}

// Try runs a command and returns its standard output. The error includes its standard error.
func Try(args ...string) (string, error) {
	var stdout, stderr bytes.Buffer
	cmd := Command(args...)
	cmd.Stdout, cmd.Stderr = &stdout, &stderr
	err := Start(cmd)()
	if err != nil {
		err = fmt.Errorf("%w\n%s", err, bytes.TrimSpace(stderr.Bytes()))
	}
	return stdout.String(), err
}

// Run is Try for a command that must succeed.
func Run(args ...string) string { return Get(Try(args...)) }

// Do runs a command for a function given to Defer.
func Do(args ...string) error {
	cmd := Command(args...)
	cmd.Stderr = nil
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w\n%s", cmd, err, bytes.TrimSpace(out))
	}
	return nil
}

// Await repeats try until it succeeds, for at most limit.
func Await(limit time.Duration, try func() error) {
	deadline := time.Now().Add(limit)
	for err := try(); err != nil; err = try() {
		if time.Now().After(deadline) {
			Failf("after %v: %w", limit, err)
		}
		time.Sleep(100 * time.Millisecond)
	}
}
