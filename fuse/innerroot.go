package fuse

import (
	"errors"
	"fmt"
	"math"
	"path/filepath"

	"github.com/hanwen/go-fuse/v2/fuse"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/shell/mountapi"
)

// The kernel creates node 1 before INIT has announced ACLs, and recent versions then never cache its
// ACL. Each path walk of a user who does not own the root costs a GETXATTR. With cache_root_acl the
// root directory is an ordinary node below node 1, and a bind mount of it replaces the first mount.
const (
	innerRootNode = 1 << inoBits // no inode has the number 0
	innerRootName = "root"
)

// canCloneMounts is false without privilege and before Linux 5.2.
func canCloneMounts() bool {
	_, err := unix.OpenTree(-1, "", unix.OPEN_TREE_CLONE|unix.AT_EMPTY_PATH)
	return errors.Is(err, unix.EBADF)
}

// lookupInnerRoot answers a LOOKUP in node 1. It takes no reference: the client keeps its root.
func lookupInnerRoot(name string, out *fuse.EntryOut) fuse.Status {
	if name != innerRootName {
		return fuse.ENOENT
	}
	*out = fuse.EntryOut{NodeId: innerRootNode, EntryValid: math.MaxInt32}
	out.Mode, out.Nlink = unix.S_IFDIR, 1 // without a timeout, so the kernel asks for the rest
	return fuse.OK
}

// exposeInnerRoot replaces the mount at dir.
func exposeInnerRoot(dir string) error {
	inner, err := unix.OpenTree(unix.AT_FDCWD, filepath.Join(dir, innerRootName), unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC)
	if err == nil {
		err = errors.Join(mountapi.Replace(dir, inner), unix.Close(inner))
	}
	if err != nil {
		return fmt.Errorf("fuse: %s: cache_root_acl: %w", dir, err)
	}
	return nil
}
