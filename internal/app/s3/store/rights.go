package store

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// This file decides the permissions of an upload (GW7). protect.go applies them.

// audience says who may use a file. Unlike an ACL, it has a fixed size.
type audience struct {
	Mode  uint32 `json:"mode"`
	UID   uint32 `json:"uid"`
	GID   uint32 `json:"gid"`
	ACL   string `json:"acl,omitempty"` // a hash of the entries that the mode does not show
	Least uint32 `json:"least"`         // the rights that every user has
}

func audienceOf(f perm.File) audience {
	a := audience{Mode: f.Mode & 0o777, UID: f.UID, GID: f.GID, Least: f.Mode & (f.Mode >> 3) & (f.Mode >> 6) & 7}
	if len(f.ACL) == 0 {
		return a
	}
	const headerBytes, entryBytes, rightsOffset = 4, 8, 2
	for at := headerBytes; at+entryBytes <= len(f.ACL); at += entryBytes {
		a.Least &= uint32(binary.LittleEndian.Uint16(f.ACL[at+rightsOffset:]))
	}
	sum := sha256.Sum256(withMode(f, 0).ACL)
	a.ACL = hex.EncodeToString(sum[:16])
	return a
}

func (a audience) allMay(want perm.Access) bool { return uint32(want)&^a.Least == 0 }

// sameClasses reports whether the bits for group and others apply to the same users in both.
func (a audience) sameClasses(b audience) bool { return a.GID == b.GID && a.ACL == b.ACL }

// withMode returns f after a chmod.
func withMode(f perm.File, mode uint32) perm.File {
	f.Mode = f.Mode&unix.S_IFMT | mode&0o777
	if len(f.ACL) > 0 {
		f.ACL, _ = xattr.Get(xattr.Chmod(mode, []wire.KV{{Key: perm.ACLXattr, Val: f.ACL}}), perm.ACLXattr)
	}
	return f
}

// narrowed returns f with a mode that gives nobody but its owner a right that limit denies them.
func narrowed(f perm.File, limit audience) perm.File {
	const groupAndOthers = 0o011 // multiplies rights into both classes
	allowed := limit.Least * groupAndOthers
	if audienceOf(f).sameClasses(limit) {
		allowed = limit.Mode
	}
	if f.UID != limit.UID { // the former owner is now in one of those classes
		allowed &= (limit.Mode >> 6) * groupAndOthers
	}
	mode := f.Mode & (0o700 | allowed)
	if len(f.ACL) > 0 && mode&0o070 == 0 { // Linux would ignore the ACL, with the entries that deny
		mode &= 0o700
	}
	return withMode(f, mode)
}

// inherited returns the permissions for the user's file that replaces old, and was created as fresh.
func inherited(fresh, old perm.File, user perm.Creds) perm.File {
	f := withMode(old, old.Mode) // without the set-id bits
	if fresh.UID != old.UID {
		f = withMode(f, f.Mode|0o600)
		f.UID = fresh.UID
	}
	if !user.InGroup(old.GID) && !user.Capable(unix.CAP_CHOWN) {
		f.GID = fresh.GID
	}
	if f.UID == old.UID && f.GID == old.GID {
		return f
	}
	return narrowed(f, audienceOf(old))
}
