package client

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel checks permissions before it sends a request, against the inode that a name led to
// and the owner that it had cached. Another host may have changed either. Where that could change
// the verdict the client checks again, and the request names what it relied on (wire.Expect).
// Only a caller who is not the owner costs a read of /proc.

// errUnexpected is the rank's answer when a wire.Expect does not hold.
const errUnexpected = syscall.EAGAIN

func (k *Caller) creds() perm.Creds {
	if k.squashed.active {
		return k.squashedCreds()
	}
	if k.Idmapped != nil {
		return perm.OnHost(k.PID)
	}
	if !k.Thread {
		return perm.Assumed(k.UID, k.GID)
	}
	return perm.OfThread(k.PID, k.UID, k.GID)
}

// restricted reports whether ownership limits the caller.
func (k *Caller) restricted() bool { return k.Thread && (k.UID != 0 || k.Idmapped != nil) }

func (in *Inode) permFile() perm.File {
	return perm.File{Mode: in.attr.Mode, UID: in.attr.UID, GID: in.attr.GID}
}

// currentAuth makes mode, owner and flags of in current.
func (c *Client) currentAuth(k *Caller, in *Inode) error {
	if c.mayAttr(in, wire.MaskAuth) != NoRight {
		return nil
	}
	c.ref(in)
	defer c.unref(in)
	return c.fetch(k, in, wire.MaskAuth)
}

// permFileFor is the current permFile, with the ACL if that matters for the caller.
func (c *Client) permFileFor(k *Caller, in *Inode) (perm.File, error) {
	err := c.currentAuth(k, in)
	f := in.permFile()
	if err != nil || !in.hasACL || f.UID == k.UID && k.Idmapped == nil {
		return f, err
	}
	xattrs, err := c.xattrsOf(k, in.ino)
	for _, x := range xattrs {
		if x.Key == perm.ACLXattr {
			f.ACL = x.Val
		}
	}
	return f, err
}

// permitOpen makes the checks of open(O_CREAT) for a file that existed after all. ErrUnchecked:
// only the kernel can make them.
func (c *Client) permitOpen(k *Caller, dir, in *Inode, flags uint32) error {
	if !k.Thread {
		return nil
	}
	f, err := c.permFileFor(k, in)
	want := perm.OpenAccess(flags)
	switch {
	case err != nil:
		return err
	case k.Idmapped != nil:
		return ErrUnchecked
	case perm.Planted(k.UID, dir.permFile(), f, perm.Protection):
		return syscall.EACCES
	case f.Mode&unix.S_IFMT == unix.S_IFLNK && flags&unix.O_NOFOLLOW != 0:
		return syscall.ELOOP
	case !in.isReg():
		return ErrUnchecked
	case f.UID == k.UID && (perm.Creds{UID: k.UID}).May(want, f):
		return nil
	}
	switch creds := k.creds(); {
	case !creds.Exact && !creds.MayInAnyGroup(want, f):
		return ErrUnchecked
	case !creds.May(want, f):
		return syscall.EACCES
	case flags&unix.O_NOATIME != 0 && !creds.Owns(f):
		return syscall.EPERM
	}
	return nil
}

// removal is an entry that a request takes out of its directory.
type removal struct {
	dir       wire.Ino
	name      string
	reparents bool // its inode moves to another directory
}

// permitNames checks an unlink, rmdir or rename and fills in r.Expect. ask bypasses the cache.
func (c *Client) permitNames(k *Caller, r *wire.Request, ask bool) (err error) {
	if !k.restricted() {
		return nil
	}
	c.mu.Lock()
	defer c.unlockFlush()
	var x wire.Expect
	moves := r.Op == wire.OpRename && r.NewDir != r.Ino
	x.Name, err = c.permitRemoval(k, removal{r.Ino, r.Name, moves}, ask)
	if err == nil && x.Name != nil && *x.Name == 0 {
		return eNOENT
	}
	if err == nil && r.Op == wire.OpRename && r.RenameFlags&wire.RenameNoReplace == 0 {
		x.NewName, err = c.permitRemoval(k, removal{r.NewDir, r.NewName, moves && r.RenameFlags&wire.RenameExchange != 0}, ask)
	}
	if x != (wire.Expect{}) {
		r.Expect = &x
	}
	return err
}

// permitRemoval applies the sticky bit, and the rule that a directory must be writable to get
// another parent. It returns the inode that it has checked; nil: any would do.
func (c *Client) permitRemoval(k *Caller, x removal, ask bool) (*wire.Ino, error) {
	dir, err := c.byIno(x.dir)
	if err != nil {
		return nil, err
	}
	sticky := dir.attr.Mode&unix.S_ISVTX != 0 && (dir.attr.UID != k.UID || k.Idmapped != nil)
	if !sticky && !x.reparents {
		return nil, nil
	}
	in, err := c.resolve(k, dir, x.name, ask)
	if in == nil {
		return new(wire.Ino), err
	}
	defer c.unref(in)
	ino, movesDir := in.ino, x.reparents && in.isDir()
	if !sticky && !movesDir {
		return &ino, nil
	}
	f, err := c.permFileFor(k, in)
	switch {
	case errors.Is(err, eSTALE): // deleted since: expect the name to be gone as well
		return new(wire.Ino), nil
	case err != nil:
		return nil, err
	case k.Idmapped != nil:
		return &ino, c.permitIdmappedRemoval(k, x, in, f, sticky)
	case sticky && f.UID != k.UID && !k.creds().CapableOver(unix.CAP_FOWNER, f):
		return nil, syscall.EPERM
	case movesDir && !perm.Assumed(k.UID, k.GID).MayInAnyGroup(perm.Write, f):
		if creds := k.creds(); creds.Exact && !creds.May(perm.Write, f) {
			return nil, syscall.EACCES
		}
	}
	return &ino, nil
}

// resolve returns the inode of a name with a reference, or nil.
func (c *Client) resolve(k *Caller, dir *Inode, name string, ask bool) (*Inode, error) {
	ino, right := c.mayName(dir, name)
	in := c.inodes[ino]
	if ask || right == NoRight || ino != 0 && in == nil {
		cl, err := c.do(k, &wire.Request{Op: wire.OpLookup, Ino: dir.ino, Name: name})
		defer c.doneWith(cl)
		if err != nil && !errors.Is(err, eNOENT) {
			return nil, err
		}
		in = cl.in
	}
	if in != nil {
		c.ref(in)
	}
	return in, nil
}

// permitLink applies fs.protected_hardlinks to the current owner and mode of ino.
func (c *Client) permitLink(k *Caller, ino wire.Ino) error {
	if !k.restricted() {
		return nil
	}
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(ino)
	if err != nil {
		return err
	}
	f, err := c.permFileFor(k, in)
	if err == nil && k.Idmapped != nil {
		if in.kernelAuth.old() && !k.creds().Owns(f) {
			return c.recheck(k, in)
		}
		return nil
	}
	if err != nil || f.UID == k.UID || perm.Protection("hardlinks") == 0 {
		return err
	}
	if creds := k.creds(); creds.Exact && !creds.MayLink(f) {
		return syscall.EPERM
	}
	return nil
}

// doAsOwner runs a setattr or an xattr request, which may be reserved to the owner of in.
func (c *Client) doAsOwner(k *Caller, in *Inode, r *wire.Request) (*call, error) {
	if err := c.addSetIDLoss(k, in, r); err != nil {
		return nil, err
	}
	in.ownChanges++
	defer func() { in.ownChanges-- }()
	const reserved = wire.SetMode | wire.SetUID | wire.SetGID | wire.SetAtime | wire.SetMtime
	if !k.restricted() || r.Set&reserved == 0 && r.Xname != perm.ACLXattr && r.Xname != "system.posix_acl_default" {
		return c.change(k, r)
	}
	if k.Idmapped != nil {
		return c.changeAsChecked(k, in, r)
	}
	for {
		try := *r
		if in.attr.UID == k.UID {
			try.Expect = &wire.Expect{Owner: true}
		} else if err := c.permitStranger(k, in, r); err != nil {
			return nil, err
		}
		if cl, err := c.change(k, &try); try.Expect == nil || !errors.Is(err, errUnexpected) {
			return cl, err
		}
		if err := c.fetch(k, in, wire.MaskAuth); err != nil {
			return nil, err
		}
	}
}

// permitStranger checks a change that is reserved to the owner for a caller who seems to be another.
func (c *Client) permitStranger(k *Caller, in *Inode, r *wire.Request) error {
	if err := c.currentAuth(k, in); err != nil {
		return err
	}
	creds, f := k.creds(), in.permFile()
	chowns := r.Set&(wire.SetUID|wire.SetGID) != 0 && creds.CapableOver(unix.CAP_CHOWN, f)
	if !creds.Exact || creds.Owns(f) || chowns {
		return nil
	}
	return syscall.EPERM
}

// refreshOwner makes the owner in a lookup's answer current: for chmod and in sticky directories
// the kernel relies on it without asking for attributes.
func (c *Client) refreshOwner(k *Caller, in *Inode) error {
	if !k.restricted() || in.ever&wire.MaskAuth == 0 {
		return nil
	}
	if err := c.currentAuth(k, in); !errors.Is(err, eSTALE) {
		return err
	}
	return nil // deleted since the lookup
}

// showsOldOwner reports whether the kernel could reach in by a cached entry after leaving is given
// up. It would then refuse a new owner without asking. Our own changes it sees in their answers.
func (c *Client) showsOldOwner(in *Inode, leaving caps.Bits) bool {
	dir := c.inodes[in.parent]
	return leaving.Has(caps.AuthShared) && in.ownChanges == 0 && in.cutting == 0 &&
		dir != nil && dir.trustsNames(c.now()) && dir.dir.told.tracks(in.name)
}

// expireOldOwner makes the kernel look in up again, by the name that it has used last.
func (c *Client) expireOldOwner(in *Inode, leaving caps.Bits) {
	if last := in.name; c.showsOldOwner(in, leaving) {
		c.expire(c.inodes[in.parent], func(name string) bool { return name == last })
	}
}
