package ops

import (
	"cmp"
	"encoding/binary"
	"math/bits"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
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

func isACL(name string) bool { return name == record.XattrACLAccess || name == record.XattrACLDefault }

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

// store makes a the access ACL of rec, with the permissions of its mode.
func (a acl) store(rec *record.Inode) {
	a.entry(aclUserObj).perm = uint16(rec.Mode >> 6 & 7)
	a.groupClass().perm = uint16(rec.Mode >> 3 & 7)
	a.entry(aclOther).perm = uint16(rec.Mode & 7)
	rec.Xattrs = record.SetXattr(rec.Xattrs, record.XattrACLAccess, a.encode())
}

// chmodACL updates the access ACL, if any, after a change of the mode.
func chmodACL(rec *record.Inode) {
	val, _ := rec.Xattr(record.XattrACLAccess)
	if a := parseACL(val); a != nil {
		a.store(rec)
	}
}

// inheritACL gives a new inode the default ACL of its directory, masked by the mode that was
// asked for. Without one, the umask applies.
func inheritACL(rec *record.Inode, dir *cache.Inode, umask uint32) {
	val, _ := dir.Rec.Xattr(record.XattrACLDefault)
	a := parseACL(val)
	if a == nil {
		rec.Mode &^= umask & 0o777
		return
	}
	if rec.Mode&record.ModeType == record.ModeDir {
		rec.Xattrs = record.SetXattr(rec.Xattrs, record.XattrACLDefault, val)
	}
	if rec.Mode &= a.applyToMode(rec.Mode); !a.equalsMode() {
		a.store(rec)
	}
}
