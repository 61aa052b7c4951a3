package mds

import (
	"encoding/binary"
	"slices"

	"github.com/capstan-fs/capstan/internal/base/must"
)

// Linux's flags and its encoding of ACLs, as a client passes them.
const (
	oEXCL                     = 0o200
	xattrCREATE, xattrREPLACE = 1, 2

	aclUserObj, aclUser, aclGroupObj, aclMask, aclOther = 0x01, 0x02, 0x04, 0x10, 0x20
)

type aclEntry struct {
	Tag, Perm uint16
	ID        uint32
}

type acl []aclEntry

func (a acl) encode() []byte {
	b, err := binary.Append([]byte{2, 0, 0, 0}, binary.LittleEndian, a)
	must.NoErr(err, "encode an ACL")
	return b
}

func parseACL(b []byte) (acl, error) {
	a := make(acl, len(b)/8)
	_, err := binary.Decode(b[4:], binary.LittleEndian, a)
	return a, err
}

func (a acl) entry(tag uint16) aclEntry {
	return a[slices.IndexFunc(a, func(e aclEntry) bool { return e.Tag == tag })]
}
