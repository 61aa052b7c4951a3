package guard

import (
	"errors"
	"fmt"
	"syscall"

	"golang.org/x/sys/unix"
)

// report starts the process that tells the ranks of the mount's death, and leaves the descriptors to
// it. The channel is closed when that no longer needs the FUSE connection.
func report(dir string, order message) <-chan struct{} {
	released := make(chan struct{})
	link, err := startReporter(dir, order)
	order.close()
	if err != nil {
		logTo(unix.Stderr, "%s: %s: other hosts will wait for the dead mount's session to expire: %v\n", Name, dir, err)
		close(released)
		return released
	}
	go func() {
		defer close(released)
		_, _ = receive(link) // its dismissal or its end
	}()
	return released
}

func startReporter(dir string, order message) (link int, err error) {
	r, err := newRestarter(dir, order)
	if err != nil {
		return 0, err
	}
	if len(r.reporter) == 0 {
		return 0, errors.New("the mount has named no reporter")
	}
	_, link, err = r.start(r.reporter, unix.Stderr)
	return link, err
}

// start runs this program with the mount's descriptors, and returns a socket to it.
func (r *restarter) start(command []string, stderr int) (pid, link int, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, 0, err
	}
	defer message{fds: pair[1:]}.close()
	pid, err = syscall.ForkExec("/proc/self/exe", command, &syscall.ProcAttr{
		Env:   append(r.env[:len(r.env):len(r.env)], fmt.Sprintf("%s=%d", restartsEnv, r.restarts)),
		Files: []uintptr{0, 1, uintptr(stderr), uintptr(r.device), uintptr(r.state), uintptr(pair[1])},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	if err != nil {
		message{fds: pair[:1]}.close()
	}
	return pid, pair[0], err
}
