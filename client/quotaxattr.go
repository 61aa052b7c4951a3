package client

import (
	"strings"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

const (
	defaultACLXattr = "system.posix_acl_default"
	modeOnlyACL     = 4 + 3*8 // the size of an ACL that says no more than a mode; it is not stored
)

// xattrBytes is what quotas count for xattrs.
func xattrBytes(list ...wire.KV) (n uint64) {
	for _, kv := range list {
		if kv.Key != perm.ACLXattr || len(kv.Val) > modeOnlyACL {
			n += uint64(len(kv.Key) + len(kv.Val))
		}
	}
	return n
}

// limitedXattr returns the value of an xattr, if in lies under a limit on bytes.
func (c *Client) limitedXattr(k *Caller, in *Inode, name string) (kv *wire.KV, limited bool, err error) {
	quotas, err := c.quotasOf(k, in)
	for _, r := range quotas {
		limited = limited || r.limit.Bytes != 0
	}
	if !limited {
		return nil, false, err
	}
	list, err := c.xattrsOf(k, in.ino)
	if i, exists := findXattr(list, name); exists {
		kv = &list[i]
	}
	return kv, true, err
}

// chargeXattr charges what a setxattr adds.
func (c *Client) chargeXattr(k *Caller, ch *charge, in *Inode, r *wire.Request) error {
	if r.Op != wire.OpSetxattr || in.unlimited() || strings.HasPrefix(r.Xname, virtual) {
		return nil
	}
	old, limited, err := c.limitedXattr(k, in, r.Xname)
	if err != nil || !limited {
		return err
	}
	growth := xattrBytes(wire.KV{Key: r.Xname, Val: r.Xval})
	if old != nil {
		growth -= min(growth, xattrBytes(*old))
	}
	return c.charge(k, ch, in, wire.QuotaAmount{Bytes: growth})
}

// inheritedBytes is the size of the ACLs that the inode which r creates gets from dir.
func (c *Client) inheritedBytes(k *Caller, dir *Inode, r *wire.Request) (n uint64, err error) {
	noACL := !dir.hasACL && c.mayAttr(dir, wire.MaskAuth) != NoRight
	if noACL || r.Op == wire.OpSymlink || r.Op == wire.OpLink || r.Op == wire.OpRename {
		return 0, nil
	}
	acl, _, err := c.limitedXattr(k, dir, defaultACLXattr)
	if acl == nil {
		return 0, err
	}
	if r.Op == wire.OpMkdir {
		n = xattrBytes(*acl)
	}
	return n + xattrBytes(wire.KV{Key: perm.ACLXattr, Val: acl.Val}), err
}
