// Package permission repeats the checks that the kernel may have made against outdated attributes,
// and makes those that it leaves to the file system; see docs/internals/permissions.md.
//
// The kernel checks a request against the inode that a name led to and the owner that it had cached.
// Another host may have changed either. Where that could change the verdict the client checks again,
// and the request names what it relied on (wire.Expect). Only a caller who is not the owner costs a
// read of /proc.
package permission

import (
	"cmp"
	"errors"
	"os"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// ErrUnchecked says that a create has found an inode that only the kernel can check.
var ErrUnchecked = errors.New("client: the name exists, and the kernel has not checked it")

// ErrUnexpected is the rank's answer when a wire.Expect does not hold.
const ErrUnexpected = syscall.EAGAIN

// Checker checks the calls of one client.
type Checker struct {
	Inodes   *inode.Table
	Requests *request.Sender
	Change   func(*op.Op, *wire.Request) (*request.Call, error)
}

// Auth makes mode, owner and flags of in current.
func (c *Checker) Auth(o *op.Op, in *inode.Inode) error {
	return c.Requests.Refresh(o, in, wire.MaskAuth)
}

// File returns the current mode and owner, with the ACL if that matters for the caller.
func (c *Checker) File(o *op.Op, in *inode.Inode) (perm.File, error) {
	err := c.Auth(o, in)
	f := in.Owner()
	decidesBorder := o.IsSquashed() && in.IsDir() // see kernelcache/border.go
	if err != nil || !in.HasACL || f.UID == o.UID && o.Idmapped == nil && !decidesBorder {
		return f, err
	}
	xattrs, err := c.Requests.Xattrs(o, in)
	f.ACL, _ = xattr.Get(xattrs, xattr.AccessACL)
	return f, err
}

// OpenExisting makes the checks of open(O_CREAT) for a file that existed after all.
func (c *Checker) OpenExisting(o *op.Op, dir, in *inode.Inode, flags uint32) error {
	if !o.Thread {
		return nil
	}
	f, err := c.File(o, in)
	want := perm.OpenAccess(flags)
	switch {
	case err != nil:
		return err
	case o.Idmapped != nil:
		return ErrUnchecked
	case perm.Planted(o.UID, dir.Owner(), f, perm.Protection):
		return syscall.EACCES
	case f.Mode&unix.S_IFMT == unix.S_IFLNK && flags&unix.O_NOFOLLOW != 0:
		return syscall.ELOOP
	case !in.IsFile():
		return ErrUnchecked
	case f.UID == o.UID && (perm.Creds{UID: o.UID}).May(want, f):
		return nil
	}
	switch creds := o.Creds(); {
	case !creds.Exact && !creds.MayInAnyGroup(want, f):
		return ErrUnchecked
	case !creds.May(want, f):
		return syscall.EACCES
	case flags&unix.O_NOATIME != 0 && !creds.Owns(f):
		return syscall.EPERM
	}
	return nil
}

// Removal checks an unlink, rmdir or rename, and fills in r.Expect. ask bypasses the cache.
func (c *Checker) Removal(o *op.Op, dir, newDir *inode.Inode, r *wire.Request, ask bool) (err error) {
	if !o.Restricted() {
		return nil
	}
	var x wire.Expect
	moves := r.Op == wire.OpRename && newDir != dir
	if x.Name, err = c.removal(o, dir, r.Name, moves, ask); err == nil && x.Name != nil && *x.Name == 0 {
		return syscall.ENOENT
	}
	if err == nil && r.Op == wire.OpRename && r.RenameFlags&wire.RenameNoReplace == 0 {
		x.NewName, err = c.removal(o, newDir, r.NewName, moves && r.RenameFlags&wire.RenameExchange != 0, ask)
	}
	if x != (wire.Expect{}) {
		r.Expect = new(x)
	}
	return err
}

// removal applies the sticky bit, and the rule that a directory must be writable to get another parent.
// It returns the inode that it has checked; nil: any would do.
func (c *Checker) removal(o *op.Op, dir *inode.Inode, name string, moves, ask bool) (*wire.Ino, error) {
	sticky := dir.Attr.Mode&unix.S_ISVTX != 0 && (dir.Attr.UID != o.UID || o.Idmapped != nil)
	if !sticky && !moves {
		return nil, nil
	}
	in, err := c.Requests.Resolve(o, dir, name, ask)
	if in == nil {
		return new(wire.Ino), err
	}
	defer in.Unref()
	checked, movesDir := new(in.Ino), moves && in.IsDir()
	if !sticky && !movesDir {
		return checked, nil
	}
	switch f, err := c.File(o, in); {
	case errors.Is(err, syscall.ESTALE): // deleted since: expect the name to be gone as well
		return new(wire.Ino), nil
	case err != nil:
		return nil, err
	case o.Idmapped != nil:
		if !in.Kernel.Auth.Old() && o.Idmapped.LookedUp(o.PID, dir.Ino, name, in.Ino) {
			break
		}
		// What the caller's ids on this host permit needs no second look.
		if creds := o.Creds(); !creds.Exact || sticky && !creds.Owns(f) || movesDir && !creds.May(perm.Write, f) {
			return checked, c.recheck(o, in)
		}
	case sticky && f.UID != o.UID && !o.Creds().CapableOver(unix.CAP_FOWNER, f) && !o.MayActForOverlay(f):
		return nil, syscall.EPERM
	case movesDir:
		if err := Access(o, f, perm.Write); err != nil && !o.MayActForOverlay(f) {
			return nil, err
		}
	}
	return checked, nil
}

// Access checks rights that the kernel has checked against other ids or attributes.
func Access(o *op.Op, f perm.File, want perm.Access) error {
	if perm.Assumed(o.UID, o.GID).MayInAnyGroup(want, f) {
		return nil
	}
	if creds := o.Creds(); creds.Exact && !creds.May(want, f) {
		return syscall.EACCES
	}
	return nil
}

// Squashed checks rights that the kernel may have granted by root's privileges.
func Squashed(o *op.Op, f perm.File, want perm.Access) error {
	if perm.Assumed(o.UID, o.GID).MayInAnyGroup(want, f) || o.UnchangedBySquash(f) {
		return nil
	}
	if err := Access(o, f, want); err != nil && !o.Rootless(f) {
		return err
	}
	return nil
}

// Setattr checks for a squashed caller what a setattr leaves to the kernel. open: it has the file open.
func (c *Checker) Setattr(o *op.Op, in *inode.Inode, set wire.SetMask, to wire.Ownership, open bool) error {
	f, err := c.File(o, in)
	if err != nil {
		return err
	}
	newUser, newGroup := set&wire.SetUID != 0 && to.UID != f.UID, set&wire.SetGID != 0 && to.GID != f.GID
	if newUser || newGroup {
		creds := o.Creds()
		needsCapability := newUser || !creds.InGroup(to.GID)
		if creds.Exact && needsCapability && !creds.CapableOver(unix.CAP_CHOWN, f) && !o.Rootless(f) {
			return syscall.EPERM
		}
	}
	if touches := set&(wire.SetAtimeNow|wire.SetMtimeNow) != 0 && f.UID != o.UID; !open && (touches || set&wire.SetSize != 0) {
		return Squashed(o, f, perm.Write)
	}
	return nil
}

// Link applies fs.protected_hardlinks to the current owner and mode of in.
func (c *Checker) Link(o *op.Op, in *inode.Inode) error {
	if !o.Restricted() {
		return nil
	}
	switch f, err := c.File(o, in); {
	case err != nil:
		return err
	case o.Idmapped != nil:
		if in.Kernel.Auth.Old() && !o.Creds().Owns(f) {
			return c.recheck(o, in)
		}
	case f.UID != o.UID && perm.Protection("hardlinks") != 0:
		if creds := o.Creds(); creds.Exact && !creds.MayLink(f) && !o.MayActForOverlay(f) {
			return syscall.EPERM
		}
	}
	return nil
}

// Administers reports whether the caller is the administrator, or the user who runs the mount.
func Administers(o *op.Op) bool {
	return !o.Thread || o.UID != 0 && int(o.UID) == os.Geteuid() || o.Creds().Capable(unix.CAP_SYS_ADMIN)
}

// QuotaXattr leaves quotas to those.
func QuotaXattr(o *op.Op, name string) error {
	if !strings.HasPrefix(name, wire.QuotaXattrs) || Administers(o) {
		return nil
	}
	return syscall.EPERM
}

// AsOwner runs a setattr or an xattr request, which may be reserved to the owner of in.
func (c *Checker) AsOwner(o *op.Op, in *inode.Inode, r *wire.Request) (*request.Call, error) {
	if err := c.AddSetIDLoss(o, in, r); err != nil {
		return nil, err
	}
	in.Changes.BeginAttrs()
	defer in.Changes.EndAttrs()
	const reserved = wire.SetMode | wire.SetUID | wire.SetGID | wire.SetAtime | wire.SetMtime
	if !o.Restricted() || r.Set&reserved == 0 && !xattr.IsACL(r.Xname) {
		return c.Change(o, r)
	}
	for caller := o.UID; ; {
		try := new(*r)
		switch {
		case o.Idmapped != nil && in.Kernel.Auth.OldOwner() && !o.Creds().Owns(in.Owner()):
			return nil, c.recheck(o, in)
		case o.Idmapped != nil || in.Attr.UID == o.UID: // the kernel has taken the caller for the owner
			try.Expect, o.UID = &wire.Expect{Owner: true}, in.Attr.UID
		default:
			if err := c.stranger(o, in, r); err != nil {
				return nil, err
			}
		}
		conditional := try.Expect != nil
		cl, err := c.Change(o, try)
		o.UID = caller
		if !conditional || !errors.Is(err, ErrUnexpected) {
			return cl, err
		}
		cl.Release()
		if err := c.Requests.Fetch(o, in, wire.MaskAuth); err != nil {
			return nil, err
		}
	}
}

// stranger checks a change that is reserved to the owner for a caller who seems to be another.
func (c *Checker) stranger(o *op.Op, in *inode.Inode, r *wire.Request) error {
	if err := c.Auth(o, in); err != nil {
		return err
	}
	creds, f := o.Creds(), in.Owner()
	mayChown := r.Set&(wire.SetUID|wire.SetGID) != 0 && creds.CapableOver(unix.CAP_CHOWN, f)
	if !creds.Exact || creds.Owns(f) || mayChown || o.MayActForOverlay(f) {
		return nil
	}
	return syscall.EPERM
}

// Lookup makes the owner in a lookup's reply current: for chmod and in sticky directories the kernel
// relies on it without asking for attributes. The mode of a file matters for root too: it decides on
// execution, and the kernel may ignore the GETATTR that follows (S1).
func (c *Checker) Lookup(o *op.Op, in *inode.Inode) error {
	if !o.Restricted() && (!o.Thread || !in.IsFile()) || in.Seen&wire.MaskAuth == 0 {
		return nil
	}
	switch err := c.Auth(o, in); {
	case errors.Is(err, syscall.ESTALE): // deleted since the lookup
		return nil
	case err != nil || in.IsDir() || !in.Kernel.Auth.OldOwner():
		return err
	}
	return c.Adopt(o, in)
}

// A mount that allows idmapped mounts cannot repeat the kernel's checks, because it does not know by
// which ids a caller goes. It makes sure instead that the kernel has checked the right inode with the
// right owner. If that is in doubt the call gets ESTALE, and the kernel repeats its walk and its checks.

// recheck sends a call back to the kernel, once that knows the inode's owner and mode.
func (c *Checker) recheck(o *op.Op, in *inode.Inode) (err error) {
	if in.Kernel.Auth.Old() && (in.Kernel.Lookups() > 0 || in.IsRoot()) {
		err = c.refreshKernel(o, in, false)
	}
	return cmp.Or(err, error(syscall.ESTALE))
}

// BeforeOpen spares fchmod and its like the ESTALE, which the kernel repeats only for paths.
func (c *Checker) BeforeOpen(o *op.Op, in *inode.Inode) error {
	if o.Idmapped == nil || !in.Kernel.Auth.OldOwner() {
		return nil
	}
	return c.refreshKernel(o, in, true)
}
