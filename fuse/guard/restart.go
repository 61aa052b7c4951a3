package guard

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// A guard gives up after maxRestarts successors in a row of which none lived for stableAfter.
const (
	maxRestarts = 20
	stableAfter = time.Minute
	retryPause  = 100 * time.Millisecond
)

// restarter finds a successor for a mount process that has died.
type restarter struct {
	dir                   string
	command, env          []string
	stderr, device, state int
	waiting               []int // the link to a process that is taking over, if any
	restarts              int
}

func newRestarter(dir string, order message) (*restarter, error) {
	words := strings.Split(order.text, "\x00")
	n, err := strconv.Atoi(words[0])
	if err != nil || n >= len(words) || len(order.fds) < 3 {
		return nil, fmt.Errorf("malformed order with %d words and %d descriptors", len(words), len(order.fds))
	}
	r := &restarter{dir: dir, command: words[1 : 1+n], stderr: order.fds[0], device: order.fds[1],
		state: order.fds[2], waiting: order.fds[3:]}
	for _, v := range words[1+n:] {
		if _, err := fmt.Sscanf(v, restartsEnv+"=%d", &r.restarts); err != nil {
			r.env = append(r.env, v)
		}
	}
	return r, nil
}

// restart reports whether a successor has taken the mount over. lived is the dead process's age.
func restart(dir string, order message, lived time.Duration) bool {
	r, err := newRestarter(dir, order)
	if err != nil {
		fmt.Fprintf(os.Stderr, "%s: %s: %v\n", Name, dir, err)
		return false
	}
	if slices.ContainsFunc(r.waiting, follow) {
		return true
	}
	if lived >= stableAfter {
		r.restarts = 0
	}
	for ; !hungUp(r.device); time.Sleep(retryPause) {
		if r.restarts++; r.restarts > maxRestarts {
			r.logf("giving up after %d restarts in a row", maxRestarts)
			return false
		}
		r.logf("the mount process has died: starting a successor")
		if served, err := r.spawn(); err != nil {
			r.logf("start a successor: %v", err)
		} else if served {
			return true
		}
	}
	return false
}

// follow lets the successor behind link begin, and reports whether it got a guard of its own.
func follow(link int) bool {
	_ = message{kind: msgDead}.send(link) // one that has ended may have dismissed us before
	_, err := expect(link, msgDismiss, 0)
	return err == nil
}

func (r *restarter) spawn() (served bool, err error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return false, err
	}
	defer message{fds: pair[:1]}.close()
	pid, err := syscall.ForkExec("/proc/self/exe", r.command, &syscall.ProcAttr{
		Env:   append(slices.Clip(r.env), restartsEnv+"="+strconv.Itoa(r.restarts)),
		Files: []uintptr{0, 1, uintptr(r.stderr), uintptr(r.device), uintptr(r.state), uintptr(pair[1])},
		Sys:   &syscall.SysProcAttr{Setsid: true},
	})
	message{fds: pair[1:]}.close()
	if err != nil {
		return false, err
	}
	if follow(pair[0]) {
		return true, nil
	}
	_, err = unix.Wait4(pid, nil, 0, nil)
	return false, err
}

func (r *restarter) logf(format string, args ...any) {
	at := time.Now().UTC().Format(time.RFC3339)
	line := fmt.Appendf(nil, "%s %s: %s: %s\n", at, Name, r.dir, fmt.Sprintf(format, args...))
	_, _ = unix.Write(r.stderr, line) // there is no other place to report to
}

// awaitInert returns when a dying process can no longer touch the state or the FUSE descriptor:
// it is gone, or its remaining threads wait in the kernel for replies that only a successor can give.
func awaitInert(pid int, gone <-chan struct{}) {
	for asleep := 0; asleep < 10; asleep++ {
		select {
		case <-gone:
			return
		case <-time.After(grace / 10):
		}
		if hasRunningThread(pid) {
			asleep = 0
		}
	}
}

func hasRunningThread(pid int) bool {
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	threads, _ := os.ReadDir(dir) // none if it is gone
	return slices.ContainsFunc(threads, func(t os.DirEntry) bool {
		stat, err := os.ReadFile(dir + t.Name() + "/stat")
		return err == nil && strings.Contains(string(stat), ") R ")
	})
}
