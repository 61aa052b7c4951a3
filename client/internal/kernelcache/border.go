package kernelcache

import (
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel lets root through every directory, so under a key that squashes root the mount must see the step of
// a walk at which root has to stop. That step is in the border: the first directory on the way that the user
// nobody may not search. Only the names in it get no timeout. Those above it are open to root anyway, and a
// walk reaches those below it only through the border.

// openToRoot reports whether a squashed root may search dir. If that is not known, neither result is true.
func openToRoot(dir *inode.Inode) (open, closed bool) {
	if !dir.Knows(wire.MaskAuth) || dir.HasACL && !dir.Knows(wire.MaskXattr) {
		return false, false
	}
	f := dir.Owner()
	f.ACL, _ = xattr.Get(dir.Xattrs, xattr.AccessACL)
	open = perm.Creds{UID: wire.Nobody, GID: wire.Nobody}.May(perm.Exec, f)
	return open, !open
}

func (c *Cache) squashesRoot() bool {
	key := c.files.Sessions.Identity
	return key != nil && key.RootSquash
}

func (c *Cache) mayBeBorder(dir *inode.Inode) bool {
	if !c.squashesRoot() {
		return false
	}
	open, _ := openToRoot(dir)
	return !open && !dir.Dir.Step.BelowClosed(c.env.Now())
}

// Reached notes that the kernel is shown in as an entry of dir. That holds only as long as the name's timeout,
// since a job that works below the border would never show that the border has moved.
func (c *Cache) Reached(dir, in *inode.Inode) {
	if c.squashesRoot() && in.IsDir() {
		_, closed := openToRoot(dir)
		in.AsDir().Step.Take(&dir.AsDir().Step, closed, c.env.Now())
	}
}
