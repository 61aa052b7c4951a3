// Package sys describes system calls as data, so that a test can have another process make them.
package sys

import (
	"bytes"
	"cmp"
	"errors"
	"io"
	"net/rpc"
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"

	"golang.org/x/sys/unix"
)

// Verb names a system call.
type Verb string

// The verbs.
const (
	Mount    Verb = "mount"
	Umount   Verb = "umount"
	Open     Verb = "open"
	Close    Verb = "close"
	Pread    Verb = "pread"
	Pwrite   Verb = "pwrite"
	Fsync    Verb = "fsync"
	Truncate Verb = "truncate"
	Stat     Verb = "stat"
	List     Verb = "list"
	Mkdir    Verb = "mkdir"
	Rmdir    Verb = "rmdir"
	Rename   Verb = "rename"
	Unlink   Verb = "unlink"
	Fcntl    Verb = "fcntl"
	Flock    Verb = "flock"
	Setxattr Verb = "setxattr"
	Mmap     Verb = "mmap" // reads the first N bytes through a mapping
	Exec     Verb = "exec" // runs Args as a child; the result has its exit status and output
)

// Call is one system call. N is its flags, command or length.
type Call struct {
	Verb          Verb
	Path, To      string // To is also the name of an xattr
	Type, Options string // of a mount
	FD, N         int    // a relative Path starts at FD
	Off           int64
	Data          []byte
	Lock          unix.Flock_t
	Args          []string
}

// Result answers a Call. N is a descriptor or a length.
type Result struct {
	N     int
	Data  []byte
	Names []string
	Stat  unix.Stat_t
	Lock  unix.Flock_t
	Errno unix.Errno
}

// Kernel makes calls in this process.
type Kernel struct {
	User int // the user and group of all calls but Mount and Umount
}

// Do makes the call.
func (k Kernel) Do(c Call, r *Result) (err error) {
	if k.User != 0 && c.Verb != Mount && c.Verb != Umount {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if err := actAs(k.User); err != nil {
			return err
		}
		defer func() { err = cmp.Or(actAs(0), err) }()
	}
	for err = c.run(r); errors.Is(err, unix.EINTR); {
		err = c.run(r)
	}
	if errors.As(err, &r.Errno) {
		return nil
	}
	return err
}

func actAs(id int) error { return cmp.Or(unix.Setfsgid(id), unix.Setfsuid(id)) }

func (c Call) run(r *Result) (err error) {
	switch c.Verb {
	case Mount:
		err = cmp.Or(os.MkdirAll(c.To, 0o755), unix.Mount(c.Path, c.To, c.Type, 0, c.Options))
	case Umount:
		err = unix.Unmount(c.Path, 0)
	case Open:
		r.N, err = unix.Openat(c.FD, c.Path, c.N|unix.O_CLOEXEC, 0o644)
	case Close:
		err = unix.Close(c.FD)
	case Pread:
		r.Data = make([]byte, c.N)
		r.N, err = unix.Pread(c.FD, r.Data, c.Off)
		r.Data = r.Data[:max(r.N, 0)]
	case Pwrite:
		r.N, err = unix.Pwrite(c.FD, c.Data, c.Off)
	case Fsync:
		err = unix.Fsync(c.FD)
	case Truncate:
		err = unix.Truncate(c.Path, c.Off)
	case Stat:
		err = unix.Stat(c.Path, &r.Stat)
	case List:
		var entries []os.DirEntry
		entries, err = os.ReadDir(c.Path)
		for _, e := range entries {
			r.Names = append(r.Names, e.Name())
		}
	case Mkdir:
		err = unix.Mkdir(c.Path, 0o755)
	case Rmdir:
		err = unix.Rmdir(c.Path)
	case Rename:
		err = unix.Rename(c.Path, c.To)
	case Unlink:
		err = unix.Unlink(c.Path)
	case Fcntl:
		r.Lock = c.Lock
		err = unix.FcntlFlock(uintptr(c.FD), c.N, &r.Lock)
	case Flock:
		err = unix.Flock(c.FD, c.N)
	case Setxattr:
		err = unix.Setxattr(c.Path, c.To, c.Data, c.N)
	case Mmap:
		r.Data, err = readMapped(c.FD, c.N)
	case Exec:
		r.Data, err = exec.Command(c.Args[0], c.Args[1:]...).CombinedOutput()
		if exit, exited := errors.AsType[*exec.ExitError](err); exited {
			r.N = exit.ExitCode()
			return nil
		}
	}
	return err
}

// readMapped returns EFAULT in place of a SIGBUS.
func readMapped(fd, length int) (data []byte, err error) {
	memory, err := unix.Mmap(fd, 0, length, unix.PROT_READ, unix.MAP_SHARED)
	if err != nil {
		return nil, err
	}
	defer debug.SetPanicOnFault(debug.SetPanicOnFault(true))
	defer func() {
		if recover() != nil {
			err = unix.EFAULT
		}
		err = cmp.Or(err, unix.Munmap(memory))
	}()
	return bytes.Clone(memory), nil
}

// Serve makes the calls of an Agent until conn ends.
func (k Kernel) Serve(conn io.ReadWriteCloser) error {
	server := rpc.NewServer()
	if err := server.Register(k); err != nil {
		return err
	}
	server.ServeConn(conn)
	return nil
}

// Agent has calls made by the process at the other end of a connection.
type Agent struct{ *rpc.Client }

// NewAgent returns the agent that serves conn.
func NewAgent(conn io.ReadWriteCloser) Agent { return Agent{rpc.NewClient(conn)} }

// Do makes the call.
func (a Agent) Do(c Call, r *Result) error { return a.Call("Kernel.Do", c, r) }
