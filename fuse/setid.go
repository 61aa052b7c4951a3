package fuse

import (
	"errors"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/perm"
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
