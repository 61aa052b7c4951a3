package client

import (
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Set-id bits are cleared as on ext4. Depending on its version and the operation the kernel says
// that the caller lacks CAP_FSETID, or nothing; it does not name supplementary groups. So the
// client looks the caller up, but only for a file that has such a bit.

const setIDBits = unix.S_ISUID | unix.S_ISGID

// setIDLoss is what a change of the contents or the owner clears. regardless: CAP_FSETID does not
// save the bits, or the caller is known to lack it.
func setIDLoss(k *Caller, f perm.File, regardless bool) (loss wire.SetMask) {
	if f.Mode&setIDBits == 0 || !regardless && !k.Thread {
		return 0
	}
	creds := k.creds()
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

// killSetID clears the bits before a write.
func (c *Client) killSetID(k *Caller, in *Inode, regardless bool) error {
	loss := setIDLoss(k, in.permFile(), regardless)
	if loss == 0 {
		return nil
	}
	cl, err := c.do(k, &wire.Request{Op: wire.OpSetattr, Ino: in.ino, Set: loss})
	c.doneWith(cl)
	return err
}

// addSetIDLoss adds to a truncation, a chown or a change of the ACL the bits that it clears.
func (c *Client) addSetIDLoss(k *Caller, in *Inode, r *wire.Request) error {
	// chown(-1, -1) arrives as a setattr of nothing.
	chown := r.Set&(wire.SetUID|wire.SetGID) != 0 || r.Op == wire.OpSetattr && r.Set == 0 && (k.UID == 0 || k.UID == in.attr.UID)
	acl := r.Op == wire.OpSetxattr && r.Xname == perm.ACLXattr
	if !k.Thread || !acl && (in.isDir() || !chown && r.Set&wire.SetSize == 0) {
		return nil
	}
	if k.restricted() {
		if err := c.currentAuth(k, in); err != nil {
			return err
		}
	}
	loss := setIDLoss(k, in.permFile(), acl || chown || r.Set&wire.SetKillSuid != 0)
	if acl {
		loss &= wire.SetKillSgid
	}
	if loss != 0 && in.isDir() && k.Idmapped != nil && !k.creds().Exact {
		loss = 0 // its groups are unknown, and on a directory the bit grants nothing
	}
	r.Set |= loss
	return nil
}

// modeInDir keeps a caller from making a setgid program for the group of a setgid directory
// without being a member. Kernels before 6.0 leave that to the file system.
func modeInDir(k *Caller, dir *Inode, mode uint32) uint32 {
	const setgidProgram = unix.S_ISGID | unix.S_IXGRP
	if mode&setgidProgram == setgidProgram && dir.attr.Mode&unix.S_ISGID != 0 && k.Thread && k.Idmapped == nil && !k.creds().KeepsSetgid(dir.permFile()) {
		return mode &^ unix.S_ISGID
	}
	return mode
}
