package faults

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/rpc"
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

// The test opens no file on a mount itself. Its children would inherit the descriptor until their
// exec, and closing it there blocks while the mount does. An agent process makes the calls instead.

const agentArg = "agent"

type verb int

const (
	sysOpen verb = iota
	sysClose
	sysPread
	sysPwrite
	sysFsync
	sysFlock
	sysFcntlLock
	sysRename
	sysUnlink
	sysMkdir
	sysPin
)

var verbNames = [...]string{"open", "close", "pread", "pwrite", "fsync", "flock", "fcntl", "rename", "unlink", "mkdir", "setxattr"}

// Call is one system call. N is its flags, lock type, length or rank.
type Call struct {
	Verb     verb
	Path, To string
	FD, N    int
	Off      int64
	Data     []byte
}

// Result answers a Call. N is a descriptor or a length.
type Result struct {
	N     int
	Data  []byte
	Errno unix.Errno
}

// Kernel is the service of an agent.
type Kernel struct{}

// Do makes the call.
func (Kernel) Do(c Call, r *Result) error {
	err := c.run(r)
	for errors.Is(err, unix.EINTR) {
		err = c.run(r)
	}
	if errors.As(err, &r.Errno) {
		return nil
	}
	return err
}

func (c Call) run(r *Result) (err error) {
	switch c.Verb {
	case sysOpen:
		r.N, err = unix.Open(c.Path, c.N, 0o644)
	case sysClose:
		err = unix.Close(c.FD)
	case sysPread:
		r.Data = make([]byte, c.N)
		r.N, err = unix.Pread(c.FD, r.Data, c.Off)
		r.Data = r.Data[:max(r.N, 0)]
	case sysPwrite:
		r.N, err = unix.Pwrite(c.FD, c.Data, c.Off)
	case sysFsync:
		err = unix.Fsync(c.FD)
	case sysFlock:
		err = unix.Flock(c.FD, c.N)
	case sysFcntlLock:
		err = unix.FcntlFlock(uintptr(c.FD), unix.F_OFD_SETLKW, &unix.Flock_t{Type: int16(c.N)})
	case sysRename:
		err = unix.Rename(c.Path, c.To)
	case sysUnlink:
		err = unix.Unlink(c.Path)
	case sysMkdir:
		err = unix.Mkdir(c.Path, 0o755)
	case sysPin:
		err = unix.Setxattr(c.Path, "ceph.dir.pin", fmt.Append(nil, c.N), 0)
	}
	return err
}

func serveAgent(mountpoint string) error {
	conn, err := net.FileConn(os.Stdin)
	if err := cmp.Or(err, os.Chdir(mountpoint), rpc.Register(Kernel{})); err != nil {
		return err
	}
	rpc.ServeConn(conn)
	return nil
}

// agent is an application on a mount. Its paths are relative to the mountpoint.
type agent struct {
	rpc     *rpc.Client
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
	a := &agent{rpc.NewClient(conn), cmd.Process}
	t.Cleanup(a.kill)
	return a
}

// kill does not wait, since the process may be blocked on its mount.
func (a *agent) kill() {
	_ = a.process.Kill() // it may have ended already
	_ = a.rpc.Close()
}

func (a *agent) call(c Call) (r Result, err error) {
	if err = a.rpc.Call("Kernel.Do", c, &r); err == nil && r.Errno != 0 {
		err = r.Errno
	}
	if err != nil {
		err = fmt.Errorf("%s %s: %w", verbNames[c.Verb], c.Path, err)
	}
	return r, err
}

func (a *agent) do(c Call) error {
	_, err := a.call(c)
	return err
}

func (a *agent) mkdir(path string) error  { return a.do(Call{Verb: sysMkdir, Path: path}) }
func (a *agent) unlink(path string) error { return a.do(Call{Verb: sysUnlink, Path: path}) }
func (a *agent) rename(from, to string) error {
	return a.do(Call{Verb: sysRename, Path: from, To: to})
}

// file is an open file of an agent.
type file struct {
	a    *agent
	path string
	fd   int
}

func (a *agent) open(path string, flags int) (file, error) {
	r, err := a.call(Call{Verb: sysOpen, Path: path, N: flags})
	return file{a, path, r.N}, err
}

// with opens a file for the duration of use.
func (a *agent) with(path string, flags int, use func(file) error) error {
	f, err := a.open(path, flags)
	if err != nil {
		return err
	}
	return cmp.Or(use(f), f.do(sysClose, 0))
}

func (f file) do(v verb, n int) error { return f.a.do(Call{Verb: v, Path: f.path, FD: f.fd, N: n}) }

func (f file) sync() error { return f.do(sysFsync, 0) }

func (f file) readAt(off int64, n int) ([]byte, error) {
	r, err := f.a.call(Call{Verb: sysPread, Path: f.path, FD: f.fd, Off: off, N: n})
	return r.Data, err
}

func (f file) writeAt(off int64, data []byte) error {
	for len(data) > 0 {
		r, err := f.a.call(Call{Verb: sysPwrite, Path: f.path, FD: f.fd, Off: off, Data: data})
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
