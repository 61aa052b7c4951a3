package main

import (
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"runtime"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A job runs under a supervisor, which is this program with one of these as its first argument.
// The supervisor adopts the daemons that the job starts. So they remain its descendants, their CPU
// time counts for the job, and none outlives it.
const (
	withOwnNetwork    = "supervise-with-own-network"
	withSharedNetwork = "supervise"
)

// cleanupTime is how long a job's processes may go on after its command, to remove its files.
const cleanupTime = 20 * time.Second

func supervised(c command, output io.Writer) *exec.Cmd {
	role := withSharedNetwork
	if c.ownNetwork {
		role = withOwnNetwork
	}
	cmd := exec.Command("/proc/self/exe", append([]string{role}, c.args...)...)
	cmd.Dir = c.dir
	cmd.Env = append(cmd.Environ(), c.env...)
	cmd.Stdout = output
	cmd.Stderr = output
	// Linux divides the processors among sessions, and every daemon has its own.
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Pdeathsig: syscall.SIGTERM}
	cmd.WaitDelay = time.Minute // a process that hangs on a mount may hold the output open
	return cmd
}

// superviseIfAsked does not return in a supervisor.
func superviseIfAsked() {
	if len(os.Args) < 3 || os.Args[1] != withOwnNetwork && os.Args[1] != withSharedNetwork {
		return
	}
	status, err := supervise(os.Args[2:], os.Args[1] == withOwnNetwork)
	if err != nil {
		fmt.Fprintln(os.Stderr, "testrun:", err)
		os.Exit(1)
	}
	os.Exit(status)
}

func supervise(args []string, ownNetwork bool) (status int, err error) {
	runtime.LockOSThread() // namespaces belong to a thread
	if err := isolate(ownNetwork); err != nil {
		return 0, fmt.Errorf("namespaces: %w", err)
	}
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return 0, fmt.Errorf("become a subreaper: %w", err)
	}
	stop := make(chan os.Signal, 1)
	signal.Notify(stop, syscall.SIGTERM)
	cmd := exec.Command(args[0], args[1:]...)
	cmd.Stdout = os.Stdout
	cmd.Stderr = os.Stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := cmd.Start(); err != nil {
		return 0, err
	}
	exited := make(chan int, 1)
	childless := make(chan struct{})
	go reap(cmd.Process.Pid, exited, childless)
	select {
	case status = <-exited:
	case <-stop:
		status = 1
		err = syscall.Kill(-cmd.Process.Pid, syscall.SIGTERM)
	}
	if !closedWithin(childless, cleanupTime) {
		err = errors.Join(err, killDescendants())
		closedWithin(childless, cleanupTime)
	}
	return status, err
}

// reap waits for all children, adopted ones too, and sends the exit status of the command.
func reap(commandPID int, exited chan<- int, childless chan<- struct{}) {
	defer close(childless)
	for {
		var status syscall.WaitStatus
		pid, err := syscall.Wait4(-1, &status, 0, nil)
		switch {
		case errors.Is(err, syscall.ECHILD):
			return
		case pid == commandPID && status.Signaled():
			exited <- 128 + int(status.Signal())
		case pid == commandPID:
			exited <- status.ExitStatus()
		}
	}
}

func closedWithin(c <-chan struct{}, limit time.Duration) bool {
	select {
	case <-c:
		return true
	case <-time.After(limit):
		return false
	}
}

func killDescendants() (err error) {
	for _, pid := range newFamily(os.Getpid()).members() {
		if killErr := syscall.Kill(pid, syscall.SIGKILL); !errors.Is(killErr, syscall.ESRCH) {
			err = errors.Join(err, killErr)
		}
	}
	return err
}

// isolate gives the thread namespaces of its own, if it is permitted to. Otherwise a mount
// namespace that one test makes would keep the mounts of others alive, and another cluster could
// take the port of a monitor that is being restarted.
func isolate(ownNetwork bool) error {
	flags := unix.CLONE_NEWNS
	if ownNetwork {
		flags |= unix.CLONE_NEWNET
	}
	err := unix.Unshare(flags)
	if errors.Is(err, unix.EPERM) || errors.Is(err, unix.EINVAL) {
		return nil
	}
	if err != nil {
		return err
	}
	// EINVAL: the root is no mount point, as in a chroot.
	if err := unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""); err != nil && !errors.Is(err, unix.EINVAL) {
		return err
	}
	if !ownNetwork {
		return nil
	}
	return startLoopback()
}

func startLoopback() (err error) {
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
