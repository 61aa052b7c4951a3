package record

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/wire"
)

// RootName, StrayDirName and LinksDirName name the entries of a rank's base directory.
const RootName = "root"

func StrayDirName(shard int) string { return fmt.Sprintf("stray%d", shard) }
func LinksDirName(shard int) string { return fmt.Sprintf("links%d", shard) }

// Xattrs that a rank interprets.
const (
	XattrACLAccess  = "system.posix_acl_access"
	XattrACLDefault = "system.posix_acl_default"
	HiddenXattrs    = "ceph." // the prefix of the rank's own, which sort before all others
)

// HasACL reports whether the inode has an access or default ACL.
func (v *Inode) HasACL() bool {
	_, access := v.Xattr(XattrACLAccess)
	_, inherited := v.Xattr(XattrACLDefault)
	return access || inherited
}

// VisibleXattrs returns the xattrs that clients see.
func (v *Inode) VisibleXattrs() []wire.KV {
	list := v.Xattrs
	for len(list) > 0 && strings.HasPrefix(list[0].Key, HiddenXattrs) {
		list = list[1:]
	}
	return list
}
