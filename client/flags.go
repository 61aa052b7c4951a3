package client

import (
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel does not enforce the immutable and append-only flags on a FUSE mount. The rank does
// for requests, and the client for what it does under its caps.

// InodeFlags returns the flags of chattr(1).
func (c *Client) InodeFlags(k *Caller, f *File) (wire.InodeFlags, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	err := c.currentAuth(k, f.in)
	return f.in.flags, err
}

// SetInodeFlags replaces them. Kernels before 5.13 pass the ioctl on without any check.
func (c *Client) SetInodeFlags(k *Caller, f *File, flags wire.InodeFlags) error {
	c.mu.Lock()
	defer c.unlockFlush()
	in := f.in
	if err := c.currentAuth(k, in); err != nil {
		return err
	}
	switch creds := k.creds(); {
	case k.Idmapped == nil && !creds.Owns(in.permFile()):
		return syscall.EPERM
	case flags&^(wire.InodeImmutable|wire.InodeAppendOnly) != 0:
		return syscall.EOPNOTSUPP
	case flags == in.flags:
		return nil
	case !creds.Capable(unix.CAP_LINUX_IMMUTABLE):
		return syscall.EPERM
	}
	if err := c.settleWrites(k, in); err != nil {
		return err
	}
	cl, err := c.do(k, &wire.Request{Op: wire.OpSetxattr, Ino: in.ino, Xname: wire.InodeFlagsXattr, InodeFlags: &flags})
	c.doneWith(cl)
	return err
}

// permitWrite applies the flags to a write and clears the set-id bits. As on ext4, a descriptor
// that was opened without O_APPEND before the file became append-only may write anywhere.
func (c *Client) permitWrite(k *Caller, f *File, fl WriteFlags) error {
	in := f.in
	if fl.FromMmap {
		// Write-back must not wait for the rank, nor lose what was stored before the flag was set.
		if f.app && in.flags&wire.InodeAppendOnly != 0 && c.mayAttr(in, wire.MaskAuth) != NoRight {
			return syscall.EPERM
		}
		return nil
	}
	// The flags cannot change while Fw is held.
	if fl.Kill || k.restricted() || in.flags != 0 || k.Thread && !in.cap.issued.Has(caps.FileWr) {
		if err := c.currentAuth(k, in); err != nil {
			return err
		}
	}
	if in.flags&wire.InodeImmutable != 0 || in.flags != 0 && f.app && !fl.Append {
		return syscall.EPERM
	}
	return c.killSetID(k, in, fl.Kill)
}

// permitFallocate is permitWrite for fallocate. An append-only file may get space, but no holes.
func (c *Client) permitFallocate(k *Caller, f *File, mode uint32) error {
	c.mu.Lock()
	defer c.unlockFlush()
	if err := c.currentAuth(k, f.in); err != nil {
		return err
	}
	if flags := f.in.flags; flags&wire.InodeImmutable != 0 || flags != 0 && mode&^FallocKeepSize != 0 {
		return syscall.EPERM
	}
	return c.killSetID(k, f.in, !k.Thread && k.UID != 0)
}

// maySetTimes reports whether the caller can set times without a check by the rank. The flags
// cannot change while Fx is held.
func (c *Client) maySetTimes(k *Caller, in *Inode) bool {
	owner := in.attr.UID == k.UID
	if k.Idmapped != nil {
		owner = !in.kernelAuth.oldOwner()
	}
	return in.flags == 0 && (!k.restricted() || owner && c.mayAttr(in, wire.MaskAuth) != NoRight)
}

// permitOpenFlags applies the flags to an open. The kernel's permission check has just refreshed
// them.
func (c *Client) permitOpenFlags(k *Caller, in *Inode, flags uint32) error {
	if in.flags.AllowsOpen(flags) {
		return nil
	}
	if err := c.currentAuth(k, in); err != nil || in.flags.AllowsOpen(flags) {
		return err
	}
	return syscall.EPERM
}
