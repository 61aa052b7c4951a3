package fuse

import (
	"errors"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/fuse/internal/thread"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// checkOldProgram refuses to run a program of a snapshot if that would give the caller its privileges.
// Otherwise a snapshot would keep a set-id program usable after it was deleted or fixed. The mode
// itself must stay, for backups.
func (fs *fileSystem) checkOldProgram(k *client.Caller, in *fuse.OpenIn) error {
	ino := fs.ino(in.NodeId)
	if in.Flags&perm.ForExec == 0 || !client.InSnapshot(ino) || !fs.mounted.refresh().suid {
		return nil
	}
	f, err := fs.c.Permissions(k, ino)
	if err != nil {
		return err
	}
	const setGID = unix.S_ISGID | unix.S_IXGRP
	if f.Mode&unix.S_ISUID != 0 || f.Mode&setGID == setGID {
		return unix.EACCES
	}
	switch _, err := fs.c.Getxattr(k, ino, "security.capability"); {
	case err == nil:
		return unix.EACCES
	case errors.Is(err, unix.ENODATA):
		return nil
	default:
		return err
	}
}

// keepSetIDInCopyUp makes a change of owner keep the set-id bits if overlayfs has made it, to copy a file up. FUSE asks to
// clear them at every change of owner, where a local file system does so only for chown(2).
func (fs *fileSystem) keepSetIDInCopyUp(k *client.Caller, in *fuse.SetAttrIn, s *client.SetAttr) error {
	if s.Set&(wire.SetUID|wire.SetGID) == 0 || s.Set&wire.SetMode != 0 || !fs.watches {
		return nil
	}
	f, err := fs.c.Permissions(k, fs.ino(in.NodeId))
	isDir := f.Mode&unix.S_IFMT == unix.S_IFDIR
	if err == nil && !isDir && f.Mode&(unix.S_ISUID|unix.S_ISGID) != 0 && thread.CopiesUp(in.Pid) {
		s.Set = s.Set&^wire.SetKillSuid | wire.SetMode
		s.Attr.Mode = f.Mode &^ unix.S_IFMT
	}
	return err
}
