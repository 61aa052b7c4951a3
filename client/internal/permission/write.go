package permission

import (
	"errors"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel does not enforce the immutable and append-only flags on a FUSE mount. The rank does for
// requests, and the client for what it does under its caps.

// SetFlags checks a change of the flags, and reports whether it is one. Kernels before 5.13 pass the
// ioctl on without any check.
func (c *Checker) SetFlags(o *op.Op, in *inode.Inode, flags wire.InodeFlags) (changes bool, err error) {
	if err := c.Auth(o, in); err != nil {
		return false, err
	}
	switch creds := o.Creds(); {
	case o.Idmapped == nil && !creds.Owns(in.Owner()):
		return false, syscall.EPERM
	case flags&^(wire.InodeImmutable|wire.InodeAppendOnly) != 0:
		return false, syscall.EOPNOTSUPP
	case flags != in.Flags && !creds.Capable(unix.CAP_LINUX_IMMUTABLE):
		return false, syscall.EPERM
	}
	return flags != in.Flags, nil
}

// Open applies the flags to an open. The kernel's permission check has just refreshed them.
func (c *Checker) Open(o *op.Op, in *inode.Inode, flags uint32) error {
	if err := c.Confirm(o, in, perm.OpenAccess(flags)); err != nil {
		return err
	}
	if in.IsDir() || in.Flags.AllowsOpen(flags) {
		return nil
	}
	if err := c.Auth(o, in); err != nil || in.Flags.AllowsOpen(flags) {
		return err
	}
	return syscall.EPERM
}

// WriteBack checks that of mapped pages. It must not wait for the rank, nor lose what was stored before
// the flag was set.
func WriteBack(h *inode.Handle) error {
	if in := h.Inode; h.Append && in.Flags&wire.InodeAppendOnly != 0 && in.Knows(wire.MaskAuth) {
		return syscall.EPERM
	}
	return nil
}

// Write applies the flags to a write, and removes the file's privileges. As on ext4, a descriptor that
// was opened without O_APPEND before the file became append-only may write anywhere.
func (c *Checker) Write(o *op.Op, h *inode.Handle, appends, kill bool) error {
	in := h.Inode
	if kill || o.Restricted() || in.Flags != 0 || o.Thread && !in.Cap.Issued().Has(caps.FileWr) { // Fw fixes the flags
		if err := c.Auth(o, in); err != nil {
			return err
		}
	}
	if in.Flags&wire.InodeImmutable != 0 || in.Flags != 0 && h.Append && !appends {
		return syscall.EPERM
	}
	if err := c.killSetID(o, in, kill); err != nil {
		return err
	}
	return c.KillFileCaps(o, h)
}

// Fallocate is Write for fallocate. An append-only file may get space, but no holes.
func (c *Checker) Fallocate(o *op.Op, in *inode.Inode, zeroes bool) error {
	if err := c.Auth(o, in); err != nil {
		return err
	}
	if in.Flags&wire.InodeImmutable != 0 || in.Flags != 0 && zeroes {
		return syscall.EPERM
	}
	return c.killSetID(o, in, !o.Thread && o.UID != 0)
}

// MaySetTimes reports whether the caller can do so without a check by the rank. Fx fixes the flags.
func MaySetTimes(o *op.Op, in *inode.Inode) bool {
	owner := in.Attr.UID == o.UID
	if o.Idmapped != nil {
		owner = !in.Kernel.Auth.OldOwner()
	}
	return in.Flags == 0 && (!o.Restricted() || owner && in.Knows(wire.MaskAuth))
}

// KillFileCaps removes the file's capabilities before a write, since the kernel does not see a direct
// one coming. Without Xs it asks once for each open file.
func (c *Checker) KillFileCaps(o *op.Op, h *inode.Handle) error {
	const name = "security.capability"
	known := h.Inode.Knows(wire.MaskXattr)
	if !known && h.CheckedCaps {
		return nil
	}
	xattrs, err := c.Requests.Xattrs(o, h.Inode)
	h.CheckedCaps = h.CheckedCaps || !known && err == nil
	if _, exists := xattr.Get(xattrs, name); exists {
		err = c.Requests.Run(o, &wire.Request{Op: wire.OpRmxattr, Ino: h.Inode.Ino, Xname: name})
	}
	if errors.Is(err, syscall.ENODATA) {
		return nil
	}
	return err
}

// SetIDBits are cleared as on ext4. Depending on its version and the operation, the kernel says that
// the caller lacks CAP_FSETID, or nothing, and it never names supplementary groups. So the client
// looks the caller up, but only for a file that has such a bit.
const SetIDBits = unix.S_ISUID | unix.S_ISGID

// setIDLoss is what a change of the contents or the owner clears. regardless: CAP_FSETID does not save
// the bits, or the caller is known to lack it.
func setIDLoss(o *op.Op, f perm.File, regardless bool) (loss wire.SetMask) {
	if f.Mode&SetIDBits == 0 || !regardless && !o.Thread {
		return 0
	}
	creds := o.Creds()
	if !regardless && creds.Capable(unix.CAP_FSETID) {
		return 0
	}
	if f.RunsPrivileged() {
		loss |= wire.SetKillSuid
	}
	if f.Mode&unix.S_ISGID != 0 && !creds.KeepsSetgid(f) {
		loss |= wire.SetKillSgid
	}
	return loss
}

func (c *Checker) killSetID(o *op.Op, in *inode.Inode, regardless bool) error {
	if loss := setIDLoss(o, in.Owner(), regardless); loss != 0 {
		return c.Requests.Run(o, &wire.Request{Op: wire.OpSetattr, Ino: in.Ino, Set: loss})
	}
	return nil
}

// AddSetIDLoss adds to a truncation, a chown or a change of the ACL the bits that it clears.
func (c *Checker) AddSetIDLoss(o *op.Op, in *inode.Inode, r *wire.Request) error {
	// chown(-1, -1) arrives as SetKillSuid alone if the mount could tell, else as a setattr of nothing.
	bare, stranger := r.Op == wire.OpSetattr && r.Set == wire.SetKillSuid, o.UID != 0 && o.UID != in.Attr.UID
	statesMode := r.Set&(wire.SetMode|wire.SetKillSuid) == wire.SetMode
	chown := r.Set&(wire.SetUID|wire.SetGID) != 0 && !statesMode || bare || r.Op == wire.OpSetattr && r.Set == 0 && !stranger
	acl := r.Op == wire.OpSetxattr && r.Xname == perm.ACLXattr
	if !o.Thread || !acl && (in.IsDir() || !chown && r.Set&wire.SetSize == 0) {
		return nil
	}
	if o.Restricted() {
		if err := c.Auth(o, in); err != nil {
			return err
		}
	}
	loss := setIDLoss(o, in.Owner(), acl || chown || r.Set&wire.SetKillSuid != 0)
	if bare && stranger && loss != 0 && o.Idmapped == nil && !o.Creds().Owns(in.Owner()) {
		return syscall.EPERM // clearing the bits is a chmod
	} else if acl {
		loss &= wire.SetKillSgid
	}
	// The groups of an idmapped caller may be unknown, and on a directory the bit grants nothing.
	if loss != 0 && (!in.IsDir() || o.Idmapped == nil || o.Creds().Exact) {
		r.Set |= loss
	}
	return nil
}

// ModeIn keeps a caller from making a setgid program for the group of a setgid directory without being
// a member. Kernels before 6.0 leave that to the file system.
func ModeIn(o *op.Op, dir *inode.Inode, mode uint32) uint32 {
	const setgidProgram = unix.S_ISGID | unix.S_IXGRP
	if mode&setgidProgram == setgidProgram && dir.Attr.Mode&unix.S_ISGID != 0 && o.Thread && o.Idmapped == nil &&
		!o.Creds().KeepsSetgid(dir.Owner()) {
		return mode &^ unix.S_ISGID
	}
	return mode
}
