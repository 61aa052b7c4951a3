package fuse

import (
	"bytes"
	"strconv"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
)

func fit(val, dest []byte) (uint32, fuse.Status) {
	if len(val) > len(dest) {
		return uint32(len(val)), fuse.ERANGE
	}
	return uint32(copy(dest, val)), fuse.OK
}

func (fs *fileSystem) GetXAttr(cancel <-chan struct{}, h *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if isBatchNode(h.NodeId) {
		return 0, fuse.ENODATA
	}
	if fs.own.walkOf(h) != nil {
		return fs.own.getACL(h.NodeId, name, dest)
	}
	if name == userxattr.Sync || name == userxattr.Flush {
		if st := fs.syncByXattr(h, name); !st.Ok() {
			return 0, st
		}
		return fit([]byte("1"), dest)
	}
	if name == ticketXattr {
		if t := fs.ticketOf(fs.ino(h.NodeId), h.Pid); t != 0 {
			return fit(strconv.AppendUint(nil, t, 10), dest)
		}
		return 0, fuse.ENODATA
	}
	k := fs.caller(h)
	if name == userxattr.PurgeNotices {
		all, err := fs.c.Listxattr(&k, fs.ino(h.NodeId))
		if err != nil {
			return 0, status(err)
		}
		notices, _ := splitXattrs(all, name)
		return fit(notices, dest)
	}
	v, err := fs.c.Getxattr(&k, fs.ino(h.NodeId), name)
	if err != nil {
		return 0, status(err)
	}
	return fit(v, dest)
}

// splitXattrs divides a listing into the names with a prefix and the others.
func splitXattrs(list []byte, prefix string) (with, others []byte) {
	for name := range bytes.SplitAfterSeq(list, []byte{0}) {
		if bytes.HasPrefix(name, []byte(prefix)) {
			with = append(with, name...)
		} else {
			others = append(others, name...)
		}
	}
	return with, others
}

func (fs *fileSystem) ListXAttr(cancel <-chan struct{}, h *fuse.InHeader, dest []byte) (uint32, fuse.Status) {
	k := fs.caller(h)
	v, err := fs.c.Listxattr(&k, fs.ino(h.NodeId))
	if err != nil {
		return 0, status(err)
	}
	if k.UID != 0 || k.Idmapped != nil && bytes.Contains(v, []byte("trusted.")) && !perm.OnHost(k.PID).Capable(unix.CAP_SYS_ADMIN) {
		_, v = splitXattrs(v, "trusted.") // only root may know of them, which the kernel checks only for getxattr
	}
	_, v = splitXattrs(v, userxattr.PurgeNotices)
	return fit(v, dest)
}

func (fs *fileSystem) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, val []byte) fuse.Status {
	k := fs.caller(&in.InHeader)
	return status(fs.c.Setxattr(&k, fs.ino(in.NodeId), name, val, in.Flags))
}

func (fs *fileSystem) RemoveXAttr(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if w := fs.own.walkOf(h); w != nil && w.hold.Load() != nil {
		return w.hold.Load().serve(fs.dev)
	}
	k := fs.caller(h)
	return status(fs.c.Removexattr(&k, fs.ino(h.NodeId), name))
}
