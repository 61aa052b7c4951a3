package fuse

import (
	"encoding/binary"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/wire"
)

// The ticket of a file lock, for its holder to show as a fencing token (4.13). Neither GETXATTR
// nor IOCTL says which lock owner asks, so locks are told by the process that took them, and
// for the ioctl by the open file.

const (
	ticketXattr = "capstan.lock.ticket"
	ticketIoctl = 0x8008ca01 // _IOR(0xca, 1, uint64)
)

// ticketOf is the newest ticket of a lock on the file that pid took, or the nearest of its
// ancestors that took one (flock(1) runs a command under its lock); 0: none of them did.
func (fs *fileSystem) ticketOf(i wire.Ino, pid uint32) uint64 {
	of := map[uint32]uint64{}
	fs.c.LockTickets(i, func(l *wire.FileLock) { of[l.PID] = max(of[l.PID], l.Ticket) })
	if len(of) == 0 {
		return 0
	}
	pid, _ = thread.Process(pid)
	for range 64 {
		if t := of[pid]; t != 0 || pid <= 1 {
			return t
		}
		_, pid = thread.Process(pid)
	}
	return 0
}

// ticketAt is the newest ticket of a lock that the open file has: a flock or an OFD lock, or
// else a POSIX lock that the asking process took; 0: none.
func (fs *fileSystem) ticketAt(h *handle, i wire.Ino, pid uint32) (t uint64) {
	pid, _ = thread.Process(pid)
	fs.c.LockTickets(i, func(l *wire.FileLock) {
		if h.owns(l) || !l.Flock && l.PID == pid {
			t = max(t, l.Ticket)
		}
	})
	return t
}

// getTicket answers ticketIoctl.
func (fs *fileSystem) getTicket(h *handle, in *fuse.IoctlIn, buf []byte) fuse.Status {
	t := fs.ticketAt(h, fs.ino(in.NodeId), in.Pid)
	if t == 0 {
		return fuse.ENODATA
	}
	if len(buf) < 8 {
		return fuse.EINVAL
	}
	binary.NativeEndian.PutUint64(buf, t)
	return fuse.OK
}
