package record

import (
	"fmt"
	"strings"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// RootName names the root in the base directory of rank 0.
const RootName = "root"

// SystemDirs lists the names in a rank's base directory and their inode numbers.
func SystemDirs(r wire.Rank) (names []string, inos []wire.Ino) {
	if r == 0 {
		names, inos = []string{RootName}, []wire.Ino{wire.RootIno}
	}
	for i := range wire.SystemShards {
		names = append(names, fmt.Sprintf("stray%d", i), fmt.Sprintf("links%d", i))
		inos = append(inos, wire.StrayDir(r, i), wire.LinksDir(r, i))
	}
	return names, inos
}

// Flags of setxattr, as on Linux.
const XattrCreate, XattrReplace = 1, 2

// Xattrs that a rank interprets.
const (
	XattrACLAccess  = xattr.AccessACL
	XattrACLDefault = xattr.DefaultACL
	HiddenXattrs    = "ceph." // the prefix of the rank's own, which sort before all others
)

// HasACL reports whether the inode has an access or default ACL.
func (v *Inode) HasACL() bool { return xattr.HasACL(v.Xattrs) }

// VisibleXattrs returns the xattrs that clients see.
func (v *Inode) VisibleXattrs() []wire.KV {
	list := v.Xattrs
	for len(list) > 0 && strings.HasPrefix(list[0].Key, HiddenXattrs) {
		list = list[1:]
	}
	return list
}
