package guard

import (
	"fmt"
	"os"
	"slices"
	"strconv"
	"strings"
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
	reporter              []string
	stderr, device, state int
	waiting               []int // the link to a process that is taking over, if any
	restarts              int
}

func newRestarter(dir string, order message) (*restarter, error) {
	command, rest := cutList(strings.Split(order.text, "\x00"))
	reporter, env := cutList(rest)
	if len(command) == 0 || len(order.fds) < 2 {
		return nil, fmt.Errorf("malformed order with %d bytes and %d descriptors", len(order.text), len(order.fds))
	}
	r := &restarter{dir: dir, command: command, reporter: reporter, device: order.fds[0], state: order.fds[1], stderr: unix.Stderr}
	if len(order.fds) > 2 {
		r.stderr, r.waiting = order.fds[2], order.fds[3:]
	}
	for _, v := range env {
		if _, err := fmt.Sscanf(v, restartsEnv+"=%d", &r.restarts); err != nil {
			r.env = append(r.env, v)
		}
	}
	return r, nil
}

// cutList splits off a list that begins with its length.
func cutList(words []string) (list, rest []string) {
	if len(words) > 0 {
		if n, err := strconv.Atoi(words[0]); err == nil && n >= 0 && n < len(words) {
			return words[1 : 1+n], words[1+n:]
		}
	}
	return nil, nil
}

// restart reports whether a successor has taken the mount over. lived is the dead process's age.
func restart(dir string, order message, lived time.Duration) bool {
	r, err := newRestarter(dir, order)
	if err != nil {
		logTo(unix.Stderr, "%s: %s: %v\n", Name, dir, err)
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
	pid, link, err := r.start(r.command, r.stderr)
	if err != nil {
		return false, err
	}
	defer message{fds: []int{link}}.close()
	if follow(link) {
		return true, nil
	}
	_, err = unix.Wait4(pid, nil, 0, nil)
	return false, err
}

func (r *restarter) logf(format string, args ...any) {
	at := time.Now().UTC().Format(time.RFC3339)
	logTo(r.stderr, "%s %s: %s: %s\n", at, Name, r.dir, fmt.Sprintf(format, args...))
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
