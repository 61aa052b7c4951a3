package integration

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func wantLink(t *testing.T, link, want string) {
	t.Helper()
	if got, err := os.Readlink(link); got != want {
		t.Errorf("%s is now %q: %v", want, got, err)
	}
}

// awaitAny returns once the events include one of some lines.
func (h *heard) awaitAny(lines ...string) {
	h.t.Helper()
	testkit.Await(h.t, "one of the events "+strings.Join(lines, ", "), func() bool {
		h.mu.Lock()
		defer h.mu.Unlock()
		return slices.ContainsFunc(lines, func(line string) bool { return strings.Contains(h.text.String(), line+"\n") })
	})
}

// IN6. Each name is used at once, which is usually before its creation is reported.
func TestAWatcherBreaksNoNewMountProgramOrWorkingDirectory(t *testing.T) {
	c := harness.Up(t, oneOSD)
	a, b := c.Mount(), c.Mount("-o", "inotify")
	h := inotifyOn(t, b)
	h.settle(a)
	sleep, err := exec.LookPath("sleep")
	must(t, err)
	program, err := os.ReadFile(sleep)
	must(t, err)
	for round := range 3 {
		job, work, name := fmt.Sprint("/job", round), fmt.Sprint("/work", round), fmt.Sprint("/sleep", round)
		must(t, errors.Join(os.MkdirAll(a+job+"/tmp", 0o755), unix.Mount("none", b+job+"/tmp", "tmpfs", 0, "")))
		must(t, os.WriteFile(b+job+"/tmp/inside", nil, 0o644))
		must(t, errors.Join(os.Mkdir(a+work, 0o755), os.WriteFile(a+name, program, 0o755)))
		running := &exec.Cmd{Path: b + name, Args: []string{"sleep", "1d"}, Dir: b + work}
		must(t, running.Start())
		h.awaitAny("create "+job[1:]+"/", "to "+job[1:]+"/")
		wantLink(t, fmt.Sprintf("/proc/%d/exe", running.Process.Pid), b+name)
		wantLink(t, fmt.Sprintf("/proc/%d/cwd", running.Process.Pid), b+work)
		must(t, errors.Join(unix.Access(b+job+"/tmp/inside", 0), unix.Unmount(b+job+"/tmp", 0), running.Process.Kill()))
		t.Log("the program has ended:", running.Wait())
		h.awaitAny("create "+work[1:]+"/", "to "+work[1:]+"/")
		h.awaitAny("create " + name[1:])
	}
}

// The watch begins while files are open, so their events come from its first survey.
func TestAWatcherHearsOfNoCloseBeforeItHappens(t *testing.T) {
	c := harness.Up(t, oneOSD, harness.Args("--caps-wanted-delay", "100ms"))
	a, b := c.Mount(), c.Mount("-o", "inotify")
	sh(t, a, "mkdir d")
	local, remote := openWith(t, b+"/d/local", "half"), openWith(t, a+"/d/remote", "half")
	sh(t, b, "echo whole >d/own; sleep .5; cat d/remote")
	h := inotifyOn(t, b+"/d")
	sh(t, a, "touch -c d/remote; chmod 600 d/local")
	if seen := h.settle(a + "/d"); strings.Contains(seen, "close ") || strings.Contains(seen, " own") {
		t.Errorf("there are closes, or events for what this host has done before the watch:\n%s", seen)
	}
	must(t, errors.Join(local.Close(), remote.Close()))
	h.awaitAny("close local")
	h.awaitAny("close remote")
}
