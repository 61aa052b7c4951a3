package confine

import (
	"encoding/binary"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A host may claim any user and any groups but root's. The rank therefore refuses what no such
// user could do. The mount checks the rights of the actual caller.

const (
	search = 1
	write  = 2
	read   = 4
)

// require denies rights that only root has.
func (in Inode) require(rights uint32) errno.Code {
	byGroup := (in.GID != 0 || in.HasACL) && in.Mode>>3&rights == rights
	if in.UID != 0 || byGroup || in.Mode&rights == rights {
		return errno.OK
	}
	return errno.EACCES
}

// needsPrivilege reports whether m takes a capability, whoever owns the inode.
func needsPrivilege(m *wire.Request) bool {
	switch m.Op {
	case wire.OpMknod: // anybody may make a whiteout
		return m.Mode&record.ModeType == record.ModeBlock || m.Mode&record.ModeType == record.ModeChar && m.Rdev != 0
	case wire.OpSetxattr, wire.OpRmxattr:
		return m.InodeFlags != nil || strings.HasPrefix(m.Xname, "trusted.") ||
			m.Op == wire.OpSetxattr && m.Xname == capabilityXattr && !isForUserNamespace(m.Xval)
	}
	return false
}

const capabilityXattr = "security.capability"

// isForUserNamespace reports whether file capabilities hold only where another user than root is root. That is
// struct vfs_ns_cap_data of revision 3, with its root id at the end.
func isForUserNamespace(value []byte) bool {
	const size, revision = 24, 3
	return len(value) == size && value[3] == revision && binary.LittleEndian.Uint32(value[size-4:]) != 0
}

// checkSquashed judges m by the inode m.Ino. It drops a setgid bit for root's group from m, as
// Linux does for a caller outside the group.
func checkSquashed(m *wire.Request, in Inode) errno.Code {
	switch m.Op {
	case wire.OpLookup:
		if m.Name == "." {
			return errno.OK
		}
		return in.require(search)
	case wire.OpReaddir, wire.OpWatch:
		return in.require(read)
	case wire.OpOpen:
		return checkOpen(m, in)
	case wire.OpClone:
		return in.require(write)
	case wire.OpSetattr:
		return checkSetattr(m, in)
	case wire.OpSetxattr, wire.OpRmxattr:
		killsCapabilities := m.Op == wire.OpRmxattr && m.Xname == capabilityXattr // as any write does
		if in.UID == 0 && !strings.HasPrefix(m.Xname, "user.") && !killsCapabilities {
			return errno.EPERM
		}
		if in.GID == 0 {
			m.Set |= wire.SetKillSgid // applies if it sets the ACL
		}
		return in.require(write)
	}
	if !m.Op.Mutates() {
		return errno.OK
	}
	if in.GID == 0 && in.Mode&record.ModeSGID != 0 {
		m.Mode &^= record.ModeSGID
	}
	return in.require(write | search)
}

func checkOpen(m *wire.Request, in Inode) errno.Code {
	switch {
	case opensForWriting(m):
		return in.require(write)
	case m.Want == 0, in.require(search) == errno.OK: // a host must read a program to run it
		return errno.OK
	}
	return in.require(read)
}

func checkSetattr(m *wire.Request, in Inode) errno.Code {
	const ownerOnly = wire.SetMode | wire.SetUID | wire.SetGID | wire.SetAtime | wire.SetMtime | wire.SetBtime
	gid := in.GID
	if m.Set&wire.SetGID != 0 {
		gid = m.Attr.GID
	}
	if m.Set&wire.SetUID != 0 && m.Attr.UID == 0 || gid == 0 && in.GID != 0 || in.UID == 0 && m.Set&ownerOnly != 0 {
		return errno.EPERM
	}
	if gid == 0 {
		m.Attr.Mode &^= record.ModeSGID
	}
	return in.require(write)
}

// BarsChown reports whether m changes an owner for a client that would let a squashed root do so.
func (p *Policy) BarsChown(m *wire.Request, in Inode, features wire.ClientFeatures) bool {
	givesAway := m.Op == wire.OpSetattr && m.Set&wire.SetUID != 0 && m.Attr.UID != in.UID
	return p.rootSquash && givesAway && features&wire.ClientChecksChown == 0
}

// CheckEntry judges m by the inode that one of its names leads to, and that name's directory.
func (p *Policy) CheckEntry(m *wire.Request, dir, in Inode) errno.Code {
	if !p.rootSquash {
		return errno.OK
	}
	switch m.Op {
	case wire.OpCreate:
		return checkOpen(m, in)
	case wire.OpUnlink, wire.OpRmdir, wire.OpRename:
		if dir.Mode&record.ModeSticky != 0 && dir.UID == 0 && in.UID == 0 {
			return errno.EPERM
		}
	}
	return errno.OK
}

// Hides reports whether the key may not read the contents of an inode. p may be nil.
func (p *Policy) Hides(in Inode) bool {
	return p != nil && p.rootSquash && in.require(search) != errno.OK && in.require(read) != errno.OK
}

// OpenToSquashed reports whether a key that squashes root may read an inode, and search it if it is a directory.
func (in Inode) OpenToSquashed() bool {
	isDir := in.Mode&record.ModeType == record.ModeDir
	return in.require(read) == errno.OK && (!isDir || in.require(search) == errno.OK)
}

// CheckSnapshots judges a request for the snapshots of a directory.
func (p *Policy) CheckSnapshots(m *wire.Request, dir Inode) errno.Code {
	switch {
	case dir.Position == Gone:
		return errno.ESTALE
	case !p.Scope.Contains(dir.Position), p.Hides(dir):
		return errno.EACCES
	case p.rootSquash && dir.UID == 0 && m.Op.ChangesSnapshots():
		return errno.EPERM
	}
	return errno.OK
}
