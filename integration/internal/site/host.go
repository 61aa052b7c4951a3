package site

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// Parts of the command lines of a host's processes.
const (
	AnyProcess    = ""
	ServerProcess = "capstan server "
	MonProcess    = "capstan mon "
	OSDProcess    = "capstan osd "
	MDSProcess    = "capstan mds "
	MountProcess  = "capstan mount "
)

// Host is a machine of the site.
type Host struct {
	*harness.Node
	t *testing.T
}

// Shell runs a command on a host. Its error includes the output. Any goroutine may call it.
func Shell(on *harness.Node, command string) error {
	if out, err := on.Run(command); err != nil {
		return fmt.Errorf("%s# %s: %w\n%s", on.Name, command, err, out)
	}
	return nil
}

// PIDs lists the processes whose command line contains process.
func (h Host) PIDs(process string) (pids []int) {
	for pid, line := range h.Processes() {
		if strings.Contains(line, process) {
			pids = append(pids, pid)
		}
	}
	return pids
}

// Signal waits for a process that matches, since a supervisor may be about to restart it.
func (h Host) Signal(process string, sig syscall.Signal) (pids []int) {
	h.t.Helper()
	testkit.Await(h.t, "a process to signal", func() error {
		pids = h.PIDs(process)
		if pids == nil {
			return fmt.Errorf("%s has no process %q", h.Name, process)
		}
		return nil
	})
	h.send(pids, sig)
	return pids
}

func (h Host) send(pids []int, sig syscall.Signal) {
	for _, pid := range pids {
		if err := syscall.Kill(pid, sig); !errors.Is(err, syscall.ESRCH) {
			must(h.t, err)
		}
	}
}

// Pause stops the processes that match.
func (h Host) Pause(process string) (resume func()) {
	pids := h.Signal(process, syscall.SIGSTOP)
	return func() { h.send(pids, syscall.SIGCONT) }
}

// AwaitEnd waits until no process matches.
func (h Host) AwaitEnd(process string) {
	h.t.Helper()
	testkit.Await(h.t, "the end of a process", func() error {
		if pids := h.PIDs(process); pids != nil {
			return fmt.Errorf("%s still runs %v", h.Name, pids)
		}
		return nil
	})
}

// Server runs a monitor, OSDs and an MDS under `capstan server`.
type Server struct {
	Host
	Program  string  // "capstan", or the path of a release
	disk     *disk   // nil: its files are in the test's directory
	osdDisks []*disk // nil: its one OSD is beside its other files
	osdSize  string
}

// disks begins with that of an OSD.
func (s *Server) disks() []*disk { return append(slices.Clone(s.osdDisks), s.disk) }

// Start starts the supervisor.
func (s *Server) Start() { s.StartWith("") }

// StartWith is Start with more flags.
func (s *Server) StartWith(flags string) {
	s.Must(s.Program + " server --osd-size " + s.osdSize + dirFlag + " " + flags + " &")
}

// Stop sends sig to the supervisor, and waits until the daemons have ended too.
func (s *Server) Stop(sig syscall.Signal) {
	s.Signal(ServerProcess, sig)
	s.AwaitEnd(AnyProcess)
}

// Client is a host with one mount.
type Client struct {
	Host
	program string // that mounts
	flags   string
	kind    MountKind
}

// mounted is a command that succeeds while the host has its mount, dead or alive.
const mounted = `grep -q " $PWD/mnt " /proc/self/mounts`

// Restarts reports whether a new process takes over when the mount's process is killed.
func (c *Client) Restarts() bool { return strings.Contains(c.flags, "restart") }

// IsDead reports whether the mount has lost its process for good.
func (c *Client) IsDead() bool { return Shell(c.Node, "stat --file-system mnt") != nil }

// Mountpoint is an absolute path, which is valid on every host.
func (c *Client) Mountpoint() string { return filepath.Join(c.Dir, "mnt") }

// Mount starts the mount process, and waits for the mount. With _netdev, that outlasts an election.
func (c *Client) Mount() {
	pid := c.Must(c.program + " mount --foreground $PWD/mnt -o _netdev " + c.flags + " &")
	ready := mounted
	if strings.Contains(c.flags, ",cache_root_acl") { // the first mount has no files, and a second one replaces it
		ready = `grep -q " /root $PWD/mnt " /proc/self/mountinfo`
	}
	AwaitSuccess(c.t, c.Node, ready+" || ! kill -0 "+pid)
	if err := Shell(c.Node, mounted); err != nil {
		c.t.Fatalf("the mount process of %s has ended: %v", c.Name, err)
	}
}

// Unmount waits until the mount is no longer busy, and until its processes have ended. Losses that
// were not accepted fail the test.
func (c *Client) Unmount() {
	c.t.Helper()
	testkit.Await(c.t, "an unmount", func() error {
		err := Shell(c.Node, "capstan umount $PWD/mnt")
		if err == nil || Shell(c.Node, mounted) == nil {
			return err
		}
		if !strings.Contains(err.Error(), "its process has ended") { // as after a fault that kills it
			c.t.Fatal(err)
		}
		return nil
	})
	c.AwaitEnd(AnyProcess)
}

// TakeOver replaces the mount's process. After an error, the old one still serves.
func (c *Client) TakeOver() error {
	return Shell(c.Node, c.program+" mount --takeover $PWD/mnt >>log 2>&1")
}
