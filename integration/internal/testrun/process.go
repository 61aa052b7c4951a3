package main

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// runOne runs a top-level test. It uses up the calling goroutine's thread.
func (c config) runOne(name string) result {
	runtime.LockOSThread() // never unlocked, so that the thread and its namespace end together
	if err := isolateNetwork(); err != nil {
		return result{name: name, err: fmt.Errorf("network namespace: %w", err)}
	}
	pattern := "^" + name + "$"
	if _, sub, ok := strings.Cut(c.run, "/"); ok {
		pattern += "/" + sub
	}
	var output bytes.Buffer
	cmd := exec.Command(c.binary, "-test.v", "-test.paniconexit0", "-test.timeout=4h", "-test.run", pattern)
	var w io.Writer = &output
	if c.live() {
		w = io.MultiWriter(&output, os.Stdout)
	}
	cmd.Dir, cmd.Stdout, cmd.Stderr = c.dir, w, w
	// Linux divides the processors among sessions, and every daemon has its own.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGKILL}
	cmd.WaitDelay = time.Minute // a child that hangs on a mount may hold the output open
	start := time.Now()
	err := cmd.Run()
	return result{name: name, output: output.String(), err: err, took: time.Since(start)}
}

// isolateNetwork gives the thread its own loopback interface, if it is permitted to. Otherwise
// another cluster could take the port of a monitor that is being restarted.
func isolateNetwork() (err error) {
	if err := unix.Unshare(unix.CLONE_NEWNET); errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) {
		return nil
	} else if err != nil {
		return err
	}
	socket, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, unix.Close(socket)) }()
	lo, err := unix.NewIfreq("lo")
	if err != nil {
		return err
	}
	lo.SetUint16(unix.IFF_UP)
	return unix.IoctlIfreq(socket, unix.SIOCSIFFLAGS, lo)
}
