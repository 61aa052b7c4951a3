package gateways

import (
	"cmp"
	"errors"
	"net/rpc"
	"os"
	"runtime"

	"golang.org/x/sys/unix"
)

// The test makes the same system calls on the plain mount and, through an agent, in the guest.

const (
	agentArg = "agent"
	userID   = 2000 // makes all calls but mount and umount
)

type verb string

const (
	sysMount    verb = "mount"
	sysUmount   verb = "umount"
	sysOpen     verb = "open"
	sysClose    verb = "close"
	sysPread    verb = "pread"
	sysPwrite   verb = "pwrite"
	sysFsync    verb = "fsync"
	sysTruncate verb = "truncate"
	sysStat     verb = "stat"
	sysList     verb = "list"
	sysMkdir    verb = "mkdir"
	sysRename   verb = "rename"
	sysUnlink   verb = "unlink"
	sysFcntl    verb = "fcntl"
	sysFlock    verb = "flock"
)

// Call is one system call. N is its flags, command or length.
type Call struct {
	Verb          verb
	Path, To      string
	Type, Options string // of a mount
	FD, N         int    // a relative Path starts at FD
	Off           int64
	Data          []byte
	Lock          unix.Flock_t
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

// Kernel is the service of the agent.
type Kernel struct{}

// Do makes the call.
func (Kernel) Do(c Call, r *Result) error {
	if c.Verb != sysMount && c.Verb != sysUmount {
		runtime.LockOSThread()
		defer runtime.UnlockOSThread()
		if err := actAs(userID); err != nil {
			return err
		}
	}
	err := c.run(r)
	for errors.Is(err, unix.EINTR) {
		err = c.run(r)
	}
	if errors.As(err, &r.Errno) {
		err = nil
	}
	return cmp.Or(actAs(0), err)
}

func actAs(id int) error { return cmp.Or(unix.Setfsgid(id), unix.Setfsuid(id)) }

func (c Call) run(r *Result) (err error) {
	switch c.Verb {
	case sysMount:
		err = cmp.Or(os.MkdirAll(c.To, 0o755), unix.Mount(c.Path, c.To, c.Type, 0, c.Options))
	case sysUmount:
		err = unix.Unmount(c.Path, 0)
	case sysOpen:
		r.N, err = unix.Openat(c.FD, c.Path, c.N|unix.O_CLOEXEC, 0o644)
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
	case sysTruncate:
		err = unix.Truncate(c.Path, c.Off)
	case sysStat:
		err = unix.Stat(c.Path, &r.Stat)
	case sysList:
		var entries []os.DirEntry
		entries, err = os.ReadDir(c.Path)
		for _, e := range entries {
			r.Names = append(r.Names, e.Name())
		}
	case sysMkdir:
		err = unix.Mkdir(c.Path, 0o755)
	case sysRename:
		err = unix.Rename(c.Path, c.To)
	case sysUnlink:
		err = unix.Unlink(c.Path)
	case sysFcntl:
		r.Lock = c.Lock
		err = unix.FcntlFlock(uintptr(c.FD), c.N, &r.Lock)
	case sysFlock:
		err = unix.Flock(c.FD, c.N)
	}
	return err
}

func serveAgent(port string) error {
	conn, err := os.OpenFile(port, os.O_RDWR, 0)
	if err := cmp.Or(err, rpc.Register(Kernel{})); err != nil {
		return err
	}
	rpc.ServeConn(conn)
	return nil
}
