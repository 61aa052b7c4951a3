package store

import (
	"bytes"
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// permissions has the ACL also for the owner, to whom Call.Permissions does not show it.
func (b *Bucket) permissions(ino wire.Ino) (perm.File, error) {
	d, err := b.c.Client.Describe(b.c.K, ino)
	return permissionsOf(d), err
}

// guardOf returns the permissions that protect the data under a name, whose entry is n. It returns
// nil if there is no such data.
func (b *Bucket) guardOf(at vfs.Place, n *vfs.Node) (guard *perm.File, err error) {
	switch {
	case n == nil:
	case n.IsLink():
		return b.guardOfLink(at)
	case n.Type == syscall.S_IFREG:
		guard = new(perm.File)
		*guard, err = b.permissions(n.Ino)
	}
	return guard, err
}

// guardOfLink takes a target for private if it is out of sight, or in a directory that some cannot enter.
func (b *Bucket) guardOfLink(at vfs.Place) (*perm.File, error) {
	private := &perm.File{Mode: syscall.S_IFREG | 0o600, UID: b.c.Creds.UID, GID: b.c.Creds.GID}
	target, err := b.c.ResolveAt(at)
	if leadsNowhere(err) || errors.Is(err, syscall.EACCES) {
		return private, nil
	}
	if err != nil {
		return nil, err
	}
	for dir := target.Parent(); !dir.Contains(at.Dir); dir = dir.Parent() {
		if f, err := b.permissions(dir.Ino); err != nil || !audienceOf(f).allMay(vfs.Search) {
			return private, err
		}
	}
	return b.guardOf(at, target)
}

// protect gives the draft the permissions of old, which may be nil, within those of its sources.
// Each call starts from the permissions with which the draft was created.
func (d *draft) protect(old *perm.File) error {
	if old == nil && len(d.sources) == 0 && d.fresh == nil {
		return nil
	}
	is, err := d.b.permissions(d.file.Ino())
	if err != nil {
		return err
	}
	if d.fresh == nil {
		d.fresh = &is
	}
	want := *d.fresh
	if old != nil {
		want = inherited(want, *old, d.b.c.Creds)
	}
	for _, source := range d.sources {
		want = narrowed(want, source)
	}
	if audienceOf(is) == audienceOf(want) {
		return nil
	}
	return d.changePermissions(is, want)
}

// unprotect undoes protect, for a draft that stays in a staging directory.
func (d *draft) unprotect() error {
	d.sources = nil
	return d.protect(nil)
}

func (d *draft) changePermissions(is, want perm.File) error {
	c, ino := d.b.c, d.file.Ino()
	if is.GID != want.GID || !bytes.Equal(is.ACL, want.ACL) {
		// The old bits must never apply to the new group, nor without the old ACL.
		closed := client.SetAttr{Set: wire.SetMode | wire.SetGID, Attr: wire.SetAttr{Mode: 0o600, GID: want.GID}}
		if _, err := c.Client.Setattr(c.K, ino, closed); err != nil {
			return err
		}
		if err := d.changeACL(is.ACL, want.ACL); err != nil {
			return err
		}
	}
	if _, err := c.Client.Setattr(c.K, ino, client.SetAttr{Set: wire.SetMode, Attr: wire.SetAttr{Mode: want.Mode & 0o777}}); err != nil {
		return err
	}
	return c.Client.Fsync(c.K, d.file) // the key must not survive a crash that the mode does not
}

func (d *draft) changeACL(is, want []byte) error {
	switch c := d.b.c; {
	case len(want) > 0:
		return c.Client.Setxattr(c.K, d.file.Ino(), perm.ACLXattr, want, 0)
	case len(is) > 0:
		return c.Client.Removexattr(c.K, d.file.Ino(), perm.ACLXattr)
	}
	return nil
}
