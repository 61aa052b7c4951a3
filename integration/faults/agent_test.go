package faults

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/internal/sys"
)

// The test opens no file on a mount itself. Its children would inherit the descriptor until their
// exec, and closing it there blocks while the mount does. An agent process makes the calls instead.

const agentArg = "agent"

func serveAgent(mountpoint string) error {
	conn, err := net.FileConn(os.Stdin)
	if err := cmp.Or(err, os.Chdir(mountpoint)); err != nil {
		return err
	}
	return sys.Kernel{}.Serve(conn)
}

// agent is an application on a mount. Its paths are relative to the mountpoint.
type agent struct {
	remote  sys.Agent
	process *os.Process
}

func startAgent(t *testing.T, mountpoint string) *agent {
	t.Helper()
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	must(t, err)
	ours, theirs := os.NewFile(uintptr(pair[0]), "agent"), os.NewFile(uintptr(pair[1]), "agent")
	cmd := exec.Command("/proc/self/exe", agentArg, mountpoint)
	cmd.Stdin, cmd.Stderr = theirs, os.Stderr
	conn, err := net.FileConn(ours)
	must(t, errors.Join(err, cmd.Start(), ours.Close(), theirs.Close()))
	go func() { _ = cmd.Wait() }() // its callers learn of its end
	a := &agent{sys.NewAgent(conn), cmd.Process}
	t.Cleanup(a.kill)
	return a
}

// kill does not wait, since the process may be blocked on its mount.
func (a *agent) kill() {
	_ = a.process.Kill() // it may have ended already
	_ = a.remote.Close()
}

func (a *agent) call(c sys.Call) (r sys.Result, err error) {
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

func (a *agent) do(c sys.Call) error {
	_, err := a.call(c)
	return err
}

func (a *agent) mkdir(path string) error  { return a.do(sys.Call{Verb: sys.Mkdir, Path: path}) }
func (a *agent) unlink(path string) error { return a.do(sys.Call{Verb: sys.Unlink, Path: path}) }
func (a *agent) rename(from, to string) error {
	return a.do(sys.Call{Verb: sys.Rename, Path: from, To: to})
}

// file is an open file of an agent.
type file struct {
	a    *agent
	path string
	fd   int
}

func (a *agent) open(path string, flags int) (file, error) {
	r, err := a.call(sys.Call{Verb: sys.Open, Path: path, N: flags})
	return file{a, path, r.N}, err
}

// with opens a file for the duration of use.
func (a *agent) with(path string, flags int, use func(file) error) error {
	f, err := a.open(path, flags)
	if err != nil {
		return err
	}
	return cmp.Or(use(f), f.do(sys.Close, 0))
}

func (f file) do(v sys.Verb, n int) error {
	return f.a.do(sys.Call{Verb: v, Path: f.path, FD: f.fd, N: n})
}

func (f file) sync() error { return f.do(sys.Fsync, 0) }

func (f file) readAt(off int64, n int) ([]byte, error) {
	r, err := f.a.call(sys.Call{Verb: sys.Pread, Path: f.path, FD: f.fd, Off: off, N: n})
	return r.Data, err
}

func (f file) writeAt(off int64, data []byte) error {
	for len(data) > 0 {
		r, err := f.a.call(sys.Call{Verb: sys.Pwrite, Path: f.path, FD: f.fd, Off: off, Data: data})
		if err != nil {
			return err
		}
		if r.N == 0 {
			return fmt.Errorf("pwrite %s: %w", f.path, io.ErrShortWrite)
		}
		off, data = off+int64(r.N), data[r.N:]
	}
	return nil
}

func (f file) writeSynced(off int64, data []byte) error {
	if err := f.writeAt(off, data); err != nil {
		return err
	}
	return f.sync()
}

const creating = unix.O_RDWR | unix.O_CREAT

// put writes a file and syncs it.
func (a *agent) put(path string, data []byte) error {
	return a.with(path, creating, func(f file) error { return f.writeSynced(0, data) })
}

// get reads up to n bytes of a file.
func (a *agent) get(path string, n int) (data []byte, err error) {
	err = a.with(path, unix.O_RDONLY, func(f file) (err error) {
		data, err = f.readAt(0, n)
		return err
	})
	return data, err
}

func (a *agent) syncDir(path string) error { return a.with(path, unix.O_RDONLY, file.sync) }
