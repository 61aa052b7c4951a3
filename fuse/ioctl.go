package fuse

import (
	"encoding/binary"
	"math"
	"slices"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/cachequery"
	"github.com/capstan-fs/capstan/internal/base/changes"
	"github.com/capstan-fs/capstan/wire"
)

// The flags of chattr(1) have two interfaces: an int, and a struct fsxattr that begins with them.
const (
	getFsxattrIoctl = 0x801c581f // FS_IOC_FSGETXATTR
	setFsxattrIoctl = 0x401c5820 // FS_IOC_FSSETXATTR
	fsxattrBytes    = 28
	flagsBytes      = 4

	xflagsKnown = 0x18 // FS_XFLAG_IMMUTABLE and FS_XFLAG_APPEND
	xflagsShift = 1    // both lie one bit below their flags
)

const lazyIOIoctl = 0x9704 // CEPH_IOC_LAZYIO

// Ioctl serves batches, watches, the lock ticket, probes, lazy I/O, the inode flags and queries of the disk cache.
func (fs *fileSystem) Ioctl(_ <-chan struct{}, in *fuse.IoctlIn, arg []byte, _ *fuse.IoctlOut, buf []byte) fuse.Status {
	if isBatchNode(in.NodeId) {
		return fs.batches.submit(in, arg)
	}
	if h := fs.fhs.get(in.Fh); h != nil {
		switch in.Cmd {
		case lazyIOIoctl:
			return status(fs.c.LazyIO(h.f))
		case cachequery.Ioctl:
			return fs.queryCache(h, in, arg, buf)
		case changes.Ioctl:
			return fs.readChanges(h, in)
		case handleIoctl:
			return h.tellProbe(in.Pid, buf)
		case ticketIoctl:
			return fs.getTicket(h, in, buf)
		case unix.FS_IOC_GETFLAGS, getFsxattrIoctl:
			return fs.getFlags(h, in)
		case unix.FS_IOC_SETFLAGS, setFsxattrIoctl:
			return fs.setFlags(h, in, arg)
		}
	}
	return fuse.Status(unix.ENOTTY)
}

func (fs *fileSystem) queryCache(h *handle, in *fuse.IoctlIn, arg, buf []byte) fuse.Status {
	var q cachequery.Query
	if _, err := binary.Decode(arg, binary.NativeEndian, &q); err != nil || q.Offset > math.MaxInt64 || q.Length > cachequery.MaxLength {
		return fuse.EINVAL
	}
	k := fs.caller(&in.InHeader)
	share, err := fs.c.OnDisk(&k, h.f, q.Offset, int(q.Length))
	if err == nil {
		q.Stored, q.Missing = share.Stored, share.Missing
		_, err = binary.Encode(buf, binary.NativeEndian, q)
	}
	return status(err)
}

// getFlags writes the answer itself, to give it its exact length: kernels before 5.13 may offer
// room for a long where the caller has an int.
func (fs *fileSystem) getFlags(h *handle, in *fuse.IoctlIn) fuse.Status {
	const ioctlOutBytes = 16
	k := fs.caller(&in.InHeader)
	flags, err := fs.c.InodeFlags(&k, h.f)
	if err != nil {
		return status(err)
	}
	size := uint32(flagsBytes)
	if in.Cmd == getFsxattrIoctl {
		size, flags = fsxattrBytes, flags>>xflagsShift
	}
	if in.OutSize < size {
		return fuse.EINVAL
	}
	answer := make([]byte, ioctlOutBytes+size)
	binary.NativeEndian.PutUint32(answer[ioctlOutBytes:], uint32(flags))
	return status(fs.dev.reply(in.Unique, answer))
}

func (fs *fileSystem) setFlags(h *handle, in *fuse.IoctlIn, arg []byte) fuse.Status {
	if len(arg) < flagsBytes {
		return fuse.EINVAL
	}
	if fs.mounted.refresh().readOnly {
		return fuse.EROFS
	}
	flags := wire.InodeFlags(binary.NativeEndian.Uint32(arg))
	if in.Cmd == setFsxattrIoctl {
		// There are no project ids and no extent sizes.
		if flags&^xflagsKnown != 0 || slices.ContainsFunc(arg[flagsBytes:], func(b byte) bool { return b != 0 }) {
			return fuse.ENOTSUP
		}
		flags <<= xflagsShift
	}
	k := fs.caller(&in.InHeader)
	return status(fs.c.SetInodeFlags(&k, h.f, flags))
}
