package perm

import (
	"encoding/binary"

	"golang.org/x/sys/unix"
)

// File is what the checks need to know of an inode.
type File struct {
	Mode     uint32 // with the file type
	UID, GID uint32
	ACL      []byte // the value of ACLXattr, if any
}

// ACLXattr holds the access ACL.
const ACLXattr = "system.posix_acl_access"

// Access is a set of rights, with the values of a mode's lowest bits.
type Access uint32

// Rights.
const (
	Exec  Access = 1
	Write Access = 2
	Read  Access = 4
)

// ForExec is __FMODE_EXEC, which marks the open of execve(2).
const ForExec = 0x20

// OpenAccess returns the rights that open(2) needs for these flags.
func OpenAccess(flags uint32) Access {
	if flags&ForExec != 0 {
		return Exec
	}
	want := [...]Access{Read, Write, Read | Write, Read | Write}[flags&unix.O_ACCMODE]
	if flags&unix.O_TRUNC != 0 {
		want |= Write
	}
	return want
}

func (a Access) within(bits uint32) bool { return uint32(a)&^bits == 0 }

// May reports whether the caller has the rights to f by mode, ACL or capability.
func (c Creds) May(want Access, f File) bool {
	return c.mayByMode(want, f) || c.CapableOver(unix.CAP_DAC_OVERRIDE, f) ||
		want == Read && c.CapableOver(unix.CAP_DAC_READ_SEARCH, f)
}

// MayInAnyGroup reports whether May is true whatever supplementary groups the caller has.
func (c Creds) MayInAnyGroup(want Access, f File) bool {
	if c.UID == f.UID || c.CapableOver(unix.CAP_DAC_OVERRIDE, f) {
		return c.May(want, f)
	}
	return len(f.ACL) == 0 && want.within(f.Mode>>3) && c.May(want, f)
}

func (c Creds) mayByMode(want Access, f File) bool {
	switch {
	case c.UID == f.UID:
		return want.within(f.Mode >> 6)
	case len(f.ACL) > 0 && f.Mode&unix.S_IRWXG != 0: // Linux ignores an ACL whose mask is empty
		return c.mayByACL(want, f)
	case c.InGroup(f.GID):
		return want.within(f.Mode >> 3)
	}
	return want.within(f.Mode)
}

// The encoding of an ACL.
const (
	headerBytes, entryBytes           = 4, 8
	tagUser, tagOwningGroup, tagGroup = 2, 4, 8
)

// NamesGroup reports whether being in a group can change a caller's rights to f.
func (f File) NamesGroup(gid uint32) bool {
	for at := headerBytes; at+entryBytes <= len(f.ACL); at += entryBytes {
		if binary.LittleEndian.Uint16(f.ACL[at:]) == tagGroup && binary.LittleEndian.Uint32(f.ACL[at+4:]) == gid {
			return true
		}
	}
	return f.GID == gid
}

// mayByACL decides for a caller who is not the owner. The mode mirrors the mask and "other".
func (c Creds) mayByACL(want Access, f File) bool {
	member := false
	for at := headerBytes; at+entryBytes <= len(f.ACL); at += entryBytes {
		tag, id := binary.LittleEndian.Uint16(f.ACL[at:]), binary.LittleEndian.Uint32(f.ACL[at+4:])
		granted := want.within(uint32(binary.LittleEndian.Uint16(f.ACL[at+2:])) & (f.Mode >> 3))
		switch {
		case tag == tagUser && id == c.UID:
			return granted
		case tag == tagOwningGroup && c.InGroup(f.GID), tag == tagGroup && c.InGroup(id):
			if granted {
				return true
			}
			member = true
		}
	}
	return !member && want.within(f.Mode)
}

// Owns reports whether the caller owns f or may act as its owner.
func (c Creds) Owns(f File) bool {
	return c.UID == f.UID || c.Caps&(1<<unix.CAP_FOWNER) != 0 && (!c.nested || mapped(c.uids, f.UID))
}

// KeepsSetgid reports whether the caller may leave f with the setgid bit.
func (c Creds) KeepsSetgid(f File) bool { return c.InGroup(f.GID) || c.CapableOver(unix.CAP_FSETID, f) }

// MayLink is the rule of fs.protected_hardlinks.
func (c Creds) MayLink(f File) bool {
	return c.Owns(f) || f.Mode&unix.S_IFMT == unix.S_IFREG && !f.RunsPrivileged() && c.May(Read|Write, f)
}

// RunsPrivileged reports whether f is setuid, or setgid and executable by its group.
func (f File) RunsPrivileged() bool {
	const setgidProgram = unix.S_ISGID | unix.S_IXGRP
	return f.Mode&unix.S_ISUID != 0 || f.Mode&setgidProgram == setgidProgram
}

// Planted reports whether O_CREAT by uid must refuse f, a stranger's file in the sticky directory
// dir. protection looks the sysctls up: see Protection.
func Planted(uid uint32, dir, f File, protection func(string) uint32) bool {
	if dir.Mode&unix.S_ISVTX == 0 || f.UID == uid || f.UID == dir.UID {
		return false
	}
	level := uint32(1)
	switch f.Mode & unix.S_IFMT {
	case unix.S_IFREG:
		level = protection("regular")
	case unix.S_IFIFO:
		level = protection("fifos")
	case unix.S_IFLNK:
		level = protection("symlinks")
	}
	return level >= 1 && dir.Mode&unix.S_IWOTH != 0 || level >= 2 && dir.Mode&unix.S_IWGRP != 0
}
