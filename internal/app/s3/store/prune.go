package store

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/dirsettings"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// prune follows the deletion of a key, because in S3 a prefix ends with its last object. It removes
// those of dirs that are empty, the deepest first, unless more than a name would be lost.
func (b *Bucket) prune(dirs []string) { b.pruneIf(dirs, func(wire.Ino) bool { return true }) }

// unmake is prune after a failure, for the directories that the request has made.
func (b *Bucket) unmake(dirs []string) {
	if len(b.made) > 0 {
		b.pruneIf(dirs, func(dir wire.Ino) bool { return b.made[dir] })
	}
}

func (b *Bucket) pruneIf(dirs []string, chosen func(wire.Ino) bool) {
	reasonsToStay := []error{syscall.ENOTEMPTY, syscall.EBUSY, syscall.EACCES, syscall.EPERM, syscall.EROFS, ErrParentIsFile, ErrDirStays}
	for gone := true; gone && len(dirs) > 0; dirs = dirs[:len(dirs)-1] {
		err := b.attempt(func(b *Bucket) (err error) {
			gone, err = b.pruneLast(dirs, chosen)
			return err
		})
		if err != nil && !slices.ContainsFunc(reasonsToStay, func(reason error) bool { return errors.Is(err, reason) }) {
			b.store.log.Warn().Err(err).Str("bucket", b.name).Strs("path", dirs).Msg("cannot remove an empty directory")
		}
	}
}

func (b *Bucket) pruneLast(dirs []string, chosen func(wire.Ino) bool) (gone bool, _ error) {
	parent, dir, err := b.entry(dirs[:len(dirs)-1], dirs[len(dirs)-1])
	if dir == nil || !dir.IsDir() || !chosen(dir.Ino) {
		return dir == nil && err == nil, err
	}
	if unused, err := b.unused(parent, dir); !unused {
		return false, err
	}
	unlock, err := b.lockMarker(dir)
	if err != nil {
		return false, err
	}
	defer unlock()
	if unused, err := b.unused(parent, dir); !unused {
		return false, err
	}
	err = b.rmdir(parent, dirs[len(dirs)-1], dir)
	return err == nil, err
}

func (b *Bucket) unused(parent, dir *vfs.Node) (bool, error) {
	d, err := b.c.Client.Describe(b.c.K, dir.Ino)
	if err != nil || d.Size > 0 || recordOf(d).Marker {
		return false, err
	}
	above, err := b.c.Client.Describe(b.c.K, parent.Ino)
	if err != nil {
		return false, err
	}
	notOfGateway := func(name string) bool { return !strings.HasPrefix(name, objectXattr) }
	return !dirsettings.HasOwnXattrs(d, above, notOfGateway) && !hasOwnPermissions(d, above, b.c.Creds.GID, b.umask), nil
}

// hasOwnPermissions reports whether a directory keeps users out or lets them in, in a way that one
// made by a later upload with that group and umask would not.
func hasOwnPermissions(dir, parent client.Description, gid, umask uint32) bool {
	own, above := audienceOf(permissionsOf(dir)), audienceOf(permissionsOf(parent))
	if dir.Mode&0o7000&^(parent.Mode&syscall.S_ISGID) != 0 {
		return true
	}
	if own == above {
		return false
	}
	if parent.Mode&syscall.S_ISGID != 0 {
		gid = parent.GID
	}
	remade, _ := xattr.Inherit(syscall.S_IFDIR|0o777, umask, nil, parent.Xattrs)
	if own.sameClasses(above) && dir.GID == gid && parent.Mode&0o001 == 0 { // the parent keeps others out
		remade = remade&^0o007 | dir.Mode&0o007
	}
	groupMatters := own.ACL != "" || dir.Mode&syscall.S_ISGID != 0 || dir.Mode>>3&7 != dir.Mode&7
	closed := remade&^dir.Mode&0o055 != 0
	openToAll := dir.Mode&^remade&0o002 != 0
	given := dir.UID != 0 && dir.UID != parent.UID && parent.Mode&0o022 == 0 // its owner cannot make it again
	return closed || openToAll || given || groupMatters && dir.GID != gid
}

func permissionsOf(d client.Description) perm.File {
	acl, _ := xattr.Get(d.Xattrs, perm.ACLXattr)
	return perm.File{Mode: d.Mode, UID: d.UID, GID: d.GID, ACL: acl}
}

// checkNoSettings returns ErrDirStays for a directory with settings that no list of xattrs shows.
func (b *Bucket) checkNoSettings(name string, dir wire.Ino) error {
	if setting, err := dirsettings.Hidden(b.c, dir); err != nil {
		return raced(err)
	} else if setting != "" {
		return fmt.Errorf("%w: it has %s", ErrDirStays, setting)
	}
	if isBucket, err := b.store.Registry.IsBucket(name, dir); !isBucket {
		return err
	}
	return fmt.Errorf("%w: it is a bucket", ErrDirStays)
}
