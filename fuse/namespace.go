package fuse

import (
	"errors"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

func (fs *fileSystem) Link(cancel <-chan struct{}, in *fuse.LinkIn, name string, out *fuse.EntryOut) fuse.Status {
	k := fs.caller(&in.InHeader)
	e, err := fs.c.Link(&k, fs.ino(in.Oldnodeid), fs.ino(in.NodeId), name)
	return fs.made(&in.InHeader, name, e, err, out)
}

func (fs *fileSystem) Unlink(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	k := fs.caller(h)
	fs.dropLink(h, place{h.NodeId, name})
	return status(fs.c.Unlink(&k, fs.ino(h.NodeId), name))
}

func (fs *fileSystem) Rmdir(cancel <-chan struct{}, h *fuse.InHeader, name string) fuse.Status {
	k := fs.caller(h)
	victim, _ := fs.places.nodeAt(place{h.NodeId, name})
	err := fs.c.Rmdir(&k, fs.ino(h.NodeId), name)
	if err == nil {
		fs.places.removed(victim)
	}
	return status(err)
}

func (fs *fileSystem) Rename(cancel <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	k := fs.caller(&in.InHeader)
	var fl uint32
	if in.Flags&unix.RENAME_NOREPLACE != 0 {
		fl |= wire.RenameNoReplace
	}
	if in.Flags&unix.RENAME_EXCHANGE != 0 {
		fl |= wire.RenameExchange
	}
	if in.Flags&unix.RENAME_WHITEOUT != 0 {
		fl |= wire.RenameWhiteout
	}
	if in.Flags&^(unix.RENAME_NOREPLACE|unix.RENAME_EXCHANGE|unix.RENAME_WHITEOUT) != 0 {
		return fuse.EINVAL
	}
	if fl&^wire.RenameWhiteout == 0 {
		fs.dropLink(&in.InHeader, place{in.Newdir, to})
	}
	err := fs.c.Rename(&k, fs.ino(in.NodeId), from, fs.ino(in.Newdir), to, fl)
	if err == nil {
		fs.idmap.shown(place{in.NodeId, from}, 0)
		fs.idmap.shown(place{in.Newdir, to}, 0)
		fs.aliases.renamed(place{in.NodeId, from}, place{in.Newdir, to}, fl&wire.RenameExchange != 0)
		fs.places.renamed(place{in.NodeId, from}, place{in.Newdir, to}, fl&wire.RenameExchange != 0)
	}
	return status(err)
}

func (fs *fileSystem) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	k := fs.caller(&in.InHeader)
	e, f, err := fs.c.Create(&k, fs.ino(in.NodeId), name, in.Mode, in.Umask, in.Flags)
	if errors.Is(err, client.ErrUnchecked) {
		fs.retryOpen(&in.InHeader, name, e)
		return fuse.Status(unix.ESTALE)
	}
	return fs.created(in, name, e, f, err, out)
}

func (fs *fileSystem) Tmpfile(cancel <-chan struct{}, in *fuse.CreateIn, out *fuse.CreateOut) fuse.Status {
	k := fs.caller(&in.InHeader)
	e, f, err := fs.c.Tmpfile(&k, fs.ino(in.NodeId), in.Mode, in.Umask, in.Flags)
	if st := status(err); st == fuse.ENOSYS {
		return fuse.ENOTSUP
	}
	return fs.created(in, "", e, f, err, out)
}

func (fs *fileSystem) created(in *fuse.CreateIn, name string, e client.Entry, f *client.File, err error, out *fuse.CreateOut) fuse.Status {
	h := &in.InHeader
	if st := fs.made(h, name, e, err, &out.EntryOut); st != fuse.OK {
		return st
	}
	out.Fh = fs.addHandle(h, f, in.Flags)
	if name != "" {
		fs.trustCreated(h, e.Ino, &out.EntryOut)
	}
	out.OpenFlags = openFlags(f, in.Flags)
	return fuse.OK
}
