package fuse

import (
	"strings"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
)

// squashing serves a mount whose key squashes root. The kernel lets root pass every permission
// check, so the checks are repeated here, before the client's caches can answer. The kernel caches
// no name in the first directory of a path that root may not search (client/internal/kernelcache/border.go).
type squashing struct{ *fileSystem }

const changeEntries = unix.W_OK | unix.X_OK

// served is what the device calls.
func (fs *fileSystem) served() fuse.RawFileSystem {
	if fs.squash {
		return squashing{fs}
	}
	return fs
}

func (s squashing) access(h *fuse.InHeader, node uint64, rights uint32) fuse.Status {
	if s.own.walkOf(h) != nil || isBatchNode(node) {
		return fuse.OK
	}
	k := s.callerOf(h)
	return status(s.c.Access(&k, s.ino(node), rights))
}

func (s squashing) accessXattr(h *fuse.InHeader, name string, rights uint32) fuse.Status {
	switch {
	case strings.HasPrefix(name, "trusted.") && rights == unix.R_OK:
		return fuse.ENODATA
	case name == "ceph.client_id" || name == "ceph.cluster_fsid": // these are about the mount
		return fuse.OK
	case strings.HasPrefix(name, "ceph.") && rights == unix.R_OK, strings.HasPrefix(name, "user."), strings.HasPrefix(name, "security.") && rights == unix.W_OK:
		return s.access(h, h.NodeId, rights)
	}
	return fuse.OK
}

func (s squashing) Lookup(cancel <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	if name != "." && name != ".." { // these resolve a file handle
		if st := s.access(h, h.NodeId, unix.X_OK); !st.Ok() {
			return st
		}
	}
	return s.fileSystem.Lookup(cancel, h, name, out)
}

func (s squashing) SetAttr(cancel <-chan struct{}, in *fuse.SetAttrIn, out *fuse.AttrOut) fuse.Status {
	k := s.callerOf(&in.InHeader)
	if err := s.c.AccessSetattr(&k, s.ino(in.NodeId), setattr(in), in.Valid&fuse.FATTR_FH != 0); err != nil {
		return status(err)
	}
	return s.fileSystem.SetAttr(cancel, in, out)
}

func (s squashing) Open(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, uint32(perm.OpenAccess(in.Flags))); !st.Ok() {
		return st
	}
	return s.fileSystem.Open(cancel, in, out)
}

func (s squashing) OpenDir(cancel <-chan struct{}, in *fuse.OpenIn, out *fuse.OpenOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, unix.R_OK); !st.Ok() {
		return st
	}
	return s.fileSystem.OpenDir(cancel, in, out)
}

func (s squashing) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Create(cancel, in, name, out)
}

func (s squashing) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Tmpfile(cancel, in, out)
}

func (s squashing) Mknod(cancel <-chan struct{}, in *fuse.MknodIn, name string, out *fuse.EntryOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Mknod(cancel, in, name, out)
}

func (s squashing) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Mkdir(cancel, in, name, out)
}

func (s squashing) Symlink(cancel <-chan struct{}, h *fuse.InHeader, target, name string, out *fuse.EntryOut) fuse.Status {
	if st := s.access(h, h.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Symlink(cancel, h, target, name, out)
}

func (s squashing) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Link(cancel, in, name, out)
}

func (s squashing) Unlink(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if st := s.access(h, h.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Unlink(cancel, h, name)
}

func (s squashing) Rmdir(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if st := s.access(h, h.NodeId, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Rmdir(cancel, h, name)
}

func (s squashing) Rename(cancel <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	if st := s.access(&in.InHeader, in.NodeId, changeEntries); !st.Ok() {
		return st
	}
	if st := s.access(&in.InHeader, in.Newdir, changeEntries); !st.Ok() {
		return st
	}
	return s.fileSystem.Rename(cancel, in, from, to)
}

func (s squashing) GetXAttr(cancel <-chan struct{}, h *fuse.InHeader, name string, dest []byte) (uint32, fuse.Status) {
	if st := s.accessXattr(h, name, unix.R_OK); !st.Ok() {
		return 0, st
	}
	return s.fileSystem.GetXAttr(cancel, h, name, dest)
}

func (s squashing) SetXAttr(cancel <-chan struct{}, in *fuse.SetXAttrIn, name string, val []byte) fuse.Status {
	if st := s.accessXattr(&in.InHeader, name, unix.W_OK); !st.Ok() {
		return st
	}
	return s.fileSystem.SetXAttr(cancel, in, name, val)
}

func (s squashing) RemoveXAttr(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	if st := s.accessXattr(h, name, unix.W_OK); !st.Ok() {
		return st
	}
	return s.fileSystem.RemoveXAttr(cancel, h, name)
}
