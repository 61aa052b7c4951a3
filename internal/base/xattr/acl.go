package xattr

import (
	"cmp"
	"encoding/binary"
	"math/bits"

	"github.com/capstan-fs/capstan/wire"
)

// POSIX ACLs, in the form in which the kernel passes them: version 2, then entries of tag,
// permissions and id, little endian. The owner's, the mask's (or group's) and others'
// permissions of an access ACL are the mode's, always.

const (
	aclVersion  = 2
	aclUserObj  = 0x01
	aclUser     = 0x02
	aclGroupObj = 0x04
	aclGroup    = 0x08
	aclMask     = 0x10
	aclOther    = 0x20

	aclBasic = aclUserObj | aclGroupObj | aclOther
	aclNamed = aclUser | aclGroup
)

type aclEntry struct {
	tag  uint16
	perm uint16
	id   uint32
}

type acl []aclEntry

// The xattrs that hold them.
const (
	AccessACL  = "system.posix_acl_access"
	DefaultACL = "system.posix_acl_default"
)

// IsACL reports whether name is one of the two.
func IsACL(name string) bool { return name == AccessACL || name == DefaultACL }

// parseACL returns nil unless b has the three basic entries once each, ordered tags, and a mask if
// there are named entries.
func parseACL(b []byte) acl {
	if len(b) < 4 || (len(b)-4)%8 != 0 || binary.LittleEndian.Uint32(b) != aclVersion {
		return nil
	}
	var a acl
	var seen uint16
	for b = b[4:]; len(b) > 0; b = b[8:] {
		e := aclEntry{binary.LittleEndian.Uint16(b), binary.LittleEndian.Uint16(b[2:]),
			binary.LittleEndian.Uint32(b[4:])}
		known := bits.OnesCount16(e.tag) == 1 && e.tag <= aclOther
		repeated := seen&e.tag&^aclNamed != 0
		if !known || repeated || len(a) > 0 && e.tag < a[len(a)-1].tag || e.perm > 7 {
			return nil
		}
		seen |= e.tag
		a = append(a, e)
	}
	if seen&aclBasic != aclBasic || seen&aclNamed != 0 && seen&aclMask == 0 {
		return nil
	}
	return a
}

func (a acl) encode() []byte {
	b := binary.LittleEndian.AppendUint32(make([]byte, 0, 4+8*len(a)), aclVersion)
	for _, e := range a {
		b = binary.LittleEndian.AppendUint16(b, e.tag)
		b = binary.LittleEndian.AppendUint16(b, e.perm)
		b = binary.LittleEndian.AppendUint32(b, e.id)
	}
	return b
}

func (a acl) entry(tag uint16) *aclEntry {
	for i := range a {
		if a[i].tag == tag {
			return &a[i]
		}
	}
	return nil
}

// groupClass is the entry that the mode's group bits show: the mask, else the owning group.
func (a acl) groupClass() *aclEntry { return cmp.Or(a.entry(aclMask), a.entry(aclGroupObj)) }

// applyToMode is mode with the permissions of an access ACL.
func (a acl) applyToMode(mode uint32) uint32 {
	return mode&^0o777 | uint32(a.entry(aclUserObj).perm)<<6 |
		uint32(a.groupClass().perm)<<3 | uint32(a.entry(aclOther).perm)
}

// equalsMode reports whether the ACL says no more than a mode: it need not be stored.
func (a acl) equalsMode() bool { return len(a) == 3 }

// stored returns list with a as its access ACL, with the permissions of mode.
func (a acl) stored(mode uint32, list []wire.KV) []wire.KV {
	a.entry(aclUserObj).perm = uint16(mode >> 6 & 7)
	a.groupClass().perm = uint16(mode >> 3 & 7)
	a.entry(aclOther).perm = uint16(mode & 7)
	return Set(list, AccessACL, a.encode())
}

// Chmod returns the xattrs of an inode whose mode has changed.
func Chmod(mode uint32, list []wire.KV) []wire.KV {
	val, _ := Get(list, AccessACL)
	if a := parseACL(val); a != nil {
		return a.stored(mode, list)
	}
	return list
}

// Inherit returns the mode and xattrs of a new inode in a directory with the xattrs dir. It gets the
// default ACL, masked by the mode that was asked for. Without one, the umask applies.
func Inherit(mode, umask uint32, list, dir []wire.KV) (uint32, []wire.KV) {
	val, _ := Get(dir, DefaultACL)
	a := parseACL(val)
	switch {
	case mode&modeType == modeLink:
		return mode, list
	case a == nil:
		return mode &^ (umask & 0o777), list
	case mode&modeType == modeDir:
		list = Set(list, DefaultACL, val)
	}
	if mode &= a.applyToMode(mode); !a.equalsMode() {
		list = a.stored(mode, list)
	}
	return mode, list
}
