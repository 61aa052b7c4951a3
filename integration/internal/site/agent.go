package site

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strconv"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
	"github.com/capstan-fs/capstan/integration/internal/weakdisk"
	"github.com/capstan-fs/capstan/integration/leash"
)

// The test opens no file on a mount itself. Its children would inherit the descriptor until their
// exec, and closing it there blocks while the mount does. An agent process makes the calls instead.

const agentArg = "agent"

// Main is the TestMain of a package that starts agents or weak disks.
func Main(m *testing.M) {
	weakdisk.Main()
	if len(os.Args) != 4 || os.Args[1] != agentArg {
		leash.Main(m)
	} else if err := serveAgent(os.Args[2], os.Args[3]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func serveAgent(mountpoint, user string) error {
	conn, err := net.FileConn(os.Stdin)
	if err := cmp.Or(err, os.Chdir(mountpoint)); err != nil {
		return err
	}
	id, err := strconv.Atoi(user)
	if err != nil {
		return err
	}
	if id != 0 {
		if err := cmp.Or(syscall.Setgroups(nil), syscall.Setgid(id), syscall.Setuid(id)); err != nil {
			return fmt.Errorf("become user %d: %w", id, err)
		}
	}
	return sys.Kernel{}.Serve(conn)
}

// Identity is what a mount can tell about an agent. The zero value is root in a new session.
type Identity struct {
	User          int // also its group
	InTestSession bool
	InContainer   bool // it has a PID namespace of its own
}

// Agent is an application on a mount. Its paths are relative to the mountpoint.
type Agent struct {
	remote  sys.Agent
	process *os.Process
}

// StartAgent starts one that ends with the test.
func StartAgent(t *testing.T, mountpoint string) *Agent {
	t.Helper()
	return StartAgentAs(t, mountpoint, Identity{})
}

// StartAgentAs is StartAgent for any user and session.
func StartAgentAs(t *testing.T, mountpoint string, who Identity) *Agent {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	ours, theirs := os.NewFile(uintptr(pair[0]), "agent"), os.NewFile(uintptr(pair[1]), "agent")
	cmd := exec.Command("/proc/self/exe", agentArg, mountpoint, strconv.Itoa(who.User))
	cmd.SysProcAttr = &unix.SysProcAttr{Setsid: !who.InTestSession} // for a fair share of the processors, as in Node.Run
	if who.InContainer {
		cmd.SysProcAttr.Cloneflags = unix.CLONE_NEWPID
	}
	cmd.Stdin, cmd.Stderr = theirs, os.Stderr
	conn, err := net.FileConn(ours)
	must(t, errors.Join(err, cmd.Start(), ours.Close(), theirs.Close()))
	go func() { _ = cmd.Wait() }() // its callers learn of its end
	a := &Agent{sys.NewAgent(conn), cmd.Process}
	t.Cleanup(a.Kill)
	return a
}

// Kill does not wait, since the process may be blocked on its mount.
func (a *Agent) Kill() {
	_ = a.process.Kill() // it may have ended already
	_ = a.remote.Close()
}

// Call makes a system call, and returns its errno as an error. Any goroutine may use it.
func (a *Agent) Call(c sys.Call) (r sys.Result, err error) {
	if c.Verb == sys.Open {
		c.FD = unix.AT_FDCWD
	}
	if err = a.remote.Do(c, &r); err == nil && r.Errno != 0 {
		err = r.Errno
	}
	if err != nil {
		err = fmt.Errorf("%s %s: %w", c.Verb, c.Path, err)
	}
	return r, err
}
