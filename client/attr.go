package client

import (
	"encoding/json"
	"fmt"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/namespace"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/pace"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/snapview"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/internal/base/userxattr"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/wire"
)

// Getattr is what stat shows.
func (c *Client) Getattr(k *Caller, ino wire.Ino) (Attr, error) {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return Attr{}, err
	}
	return c.getattr(k, ino, true, nil)
}

// getattr lets show, or else the kernel's cache, make the answer once the attributes are current.
func (c *Client) getattr(k *Caller, ino wire.Ino, forStat bool, show func(*op.Op, *inode.Inode) (Attr, error)) (Attr, error) {
	if InSnapshot(ino) {
		return viewed(c, k, ino, c.snaps.Getattr)
	}
	return named(c, k, ino, func(o *op.Op, in *inode.Inode) (a Attr, err error) {
		if c.bugs.has(wrong.AttrKept) {
			if a, ok := c.bugs.attrs.get(ino); ok {
				return a, nil
			}
			defer func() { c.bugs.attrs.put(ino, in.ShowOnce()) }()
		}
		blocks, err := c.names.Stat(o, in, forStat)
		if err == nil && forStat { // the kernel may check a permission next
			err = c.permit.Adopt(o, in)
		}
		if err == nil && show == nil {
			a, err = c.kernel.Getattr(o, in)
		} else if err == nil {
			a, err = show(o, in)
		}
		return blocks.Apply(a), err
	})
}

// Modes are the attributes of a directory of which mode and owner alone are sure to be true, without a
// question to the rank. False: all of them are known, or not even these.
func (c *Client) Modes(ino wire.Ino) (a Attr, ok bool) {
	c.cached(ino, func(in *inode.Inode) { a, ok = c.names.Modes(in) })
	return a, ok
}

// SetAttr are the changes of a setattr.
type SetAttr struct {
	Set  wire.SetMask
	Attr wire.SetAttr
}

// Setattr changes attributes. The answer has no timeout.
func (c *Client) Setattr(k *Caller, ino wire.Ino, s SetAttr) (Attr, error) {
	return paced(c, k, ino, func(o *op.Op, in *inode.Inode) (Attr, error) {
		if !o.At(mountstate.Applied) {
			if err := c.permit.ConfirmSetattr(o, in, s.Set); err != nil {
				return Attr{}, err
			}
		}
		return c.names.Setattr(o, in, s.Set, s.Attr)
	})
}

// Fsetattr is Setattr through an open file. It fails if that has lost its locks or its data.
func (c *Client) Fsetattr(k *Caller, f *File, s SetAttr) (Attr, error) {
	return paced(c, k, f.Ino(), func(o *op.Op, in *inode.Inode) (Attr, error) {
		o.Through(f.h)
		return c.names.Setattr(o, in, s.Set, s.Attr)
	})
}

// Readlink returns a symlink's target, which never changes.
func (c *Client) Readlink(k *Caller, ino wire.Ino) (string, error) {
	if InSnapshot(ino) {
		st, err := viewed(c, k, ino, c.snaps.Stat)
		return st.Target, err
	}
	return named(c, k, ino, func(o *op.Op, in *inode.Inode) (_ string, err error) {
		if in.Target == "" {
			err = c.requests.Fetch(o, in, wire.MaskAuth)
		}
		return in.Target, err
	})
}

func (c *Client) xattrs(k *Caller, ino wire.Ino) ([]wire.KV, error) {
	if InSnapshot(ino) {
		st, err := viewed(c, k, ino, c.snaps.Stat)
		return st.Xattrs, err
	}
	if c.bugs.has(wrong.XattrKept) {
		if all, ok := c.bugs.xattrs.get(ino); ok {
			return all, nil
		}
	}
	all, err := named(c, k, ino, c.requests.Xattrs)
	if c.bugs.has(wrong.XattrKept) && err == nil {
		c.bugs.xattrs.put(ino, all)
	}
	return all, err
}

// Getxattr returns one xattr; ENODATA when there is none.
func (c *Client) Getxattr(k *Caller, ino wire.Ino, name string) ([]byte, error) {
	switch net, connected := c.cfg.Cluster.(*netCluster); {
	case name == "ceph.client_id":
		return fmt.Appendf(nil, "client%d", c.Instance().Num), nil
	case name == "ceph.cluster_fsid" && connected:
		return []byte(net.cfg.Cluster.String()), nil
	case name == userxattr.Pools && connected:
		return json.Marshal(net.dataPoolNames())
	case name == wire.InodeFlagsXattr:
		flags, err := c.FlagsOf(k, ino)
		return fmt.Append(nil, uint32(flags)), err
	case strings.HasPrefix(name, namespace.Virtual):
		return c.virtualXattr(k, ino, name)
	}
	all, err := c.xattrs(k, ino)
	if err == nil && permission.GoesByMode(name) && !InSnapshot(ino) {
		_, err = named(c, k, ino, func(o *op.Op, in *inode.Inode) (any, error) { return nil, c.permit.Confirm(o, in, perm.Read) })
	}
	if err != nil {
		return nil, err
	}
	return inode.Xattr(all, name)
}

// Listxattr returns the names, each with a NUL behind it. ACLs are listed by the kernel.
func (c *Client) Listxattr(k *Caller, ino wire.Ino) ([]byte, error) {
	all, err := c.xattrs(k, ino)
	names := []byte{}
	for _, kv := range all {
		names = append(append(names, kv.Key...), 0)
	}
	return names, err
}

// Setxattr sets one; flags are XATTR_CREATE and XATTR_REPLACE.
func (c *Client) Setxattr(k *Caller, ino wire.Ino, name string, val []byte, flags uint32) error {
	if len(name) > wire.MaxXattrName {
		return syscall.ENAMETOOLONG
	}
	return c.changeXattr(k, &wire.Request{Op: wire.OpSetxattr, Ino: ino, Xname: name, Xval: append([]byte{}, val...), OpenFlags: flags})
}

// Removexattr removes one.
func (c *Client) Removexattr(k *Caller, ino wire.Ino, name string) error {
	return c.changeXattr(k, &wire.Request{Op: wire.OpRmxattr, Ino: ino, Xname: name})
}

func (c *Client) changeXattr(k *Caller, r *wire.Request) error {
	if err := c.pacer.Admit(k, pace.Ops); err != nil {
		return err
	}
	if snapview.IsSnapDir(r.Ino) && r.Xname == wire.SnapScheduleXattr {
		o := c.env.Begin(k)
		defer o.End()
		return c.snaps.SetSchedule(o, r.Ino, r.Xval)
	}
	if snapview.IsSnapDir(r.Ino) && r.Xname == wire.SnapGroupXattr && r.Op == wire.OpSetxattr {
		o := c.env.Begin(k)
		defer o.End()
		return c.snaps.CreateGroup(o, r.Ino, r.Xval)
	}
	if InSnapshot(snapview.Live(r.Ino)) && r.Xname == wire.SnapProtectedXattr {
		o := c.env.Begin(k)
		defer o.End()
		return c.snaps.Protect(o, r.Ino, r.Xval)
	}
	return c.do(k, r.Ino, func(o *op.Op, in *inode.Inode) error { return c.names.ChangeXattr(o, in, r) })
}

// InodeFlags returns the flags of chattr(1).
func (c *Client) InodeFlags(k *Caller, f *File) (wire.InodeFlags, error) {
	return c.FlagsOf(k, f.Ino())
}

// FlagsOf is InodeFlags for an inode that is not open.
func (c *Client) FlagsOf(k *Caller, ino wire.Ino) (wire.InodeFlags, error) {
	if InSnapshot(ino) {
		st, err := viewed(c, k, ino, c.snaps.Stat)
		return st.Flags, err
	}
	return named(c, k, ino, func(o *op.Op, in *inode.Inode) (wire.InodeFlags, error) {
		err := c.permit.Auth(o, in)
		return in.Flags, err
	})
}

// SetInodeFlags replaces them.
func (c *Client) SetInodeFlags(k *Caller, f *File, flags wire.InodeFlags) error {
	if f.snap != nil {
		return syscall.EROFS
	}
	o := c.on(k, f)
	defer o.End()
	return c.names.SetFlags(o, f.h.Inode, flags)
}

// Permissions returns the current mode, owner and ACL of ino, for a caller that has no kernel to
// check them. Unlike Getattr it does not disturb other clients that write there.
func (c *Client) Permissions(k *Caller, ino wire.Ino) (perm.File, error) {
	if InSnapshot(ino) {
		return viewed(c, k, ino, c.snaps.Permissions)
	}
	return named(c, k, ino, c.permit.File)
}

// SquashesRoot reports whether the client's key maps root to nobody.
func (c *Client) SquashesRoot() bool { return c.cfg.Identity != nil && c.cfg.Identity.RootSquash }

// Access checks rights (R_OK, W_OK, X_OK) for a squashed caller, whom the kernel has checked with
// its privileges.
func (c *Client) Access(k *Caller, ino wire.Ino, rights uint32) error {
	f, err := c.Permissions(k, ino)
	if err != nil {
		return err
	}
	o := c.env.Begin(k)
	defer o.End()
	return permission.Squashed(o, f, perm.Access(rights))
}

// AccessSetattr checks what Setattr leaves to the kernel. open: the caller has the file open.
func (c *Client) AccessSetattr(k *Caller, ino wire.Ino, s SetAttr, open bool) error {
	to := wire.Ownership{UID: s.Attr.UID, GID: s.Attr.GID}
	return c.do(k, ino, func(o *op.Op, in *inode.Inode) error { return c.permit.Setattr(o, in, s.Set, to, open) })
}

// Accessed records a read of ino: always with strict, else by the relatime rule.
func (c *Client) Accessed(ino wire.Ino, strict bool) {
	c.cached(ino, func(in *inode.Inode) { c.atimes.Accessed(in, strict) })
}

// Statfs is the size of the file system, or of the quota that applies to the root of the mount.
func (c *Client) Statfs(k *Caller) (wire.Statfs, error) { return c.StatfsAt(k, 0) }

// StatfsAt is Statfs with the quotas that apply to an inode. One that is not cached, or lies in a snapshot,
// counts as the root.
func (c *Client) StatfsAt(k *Caller, ino wire.Ino) (wire.Statfs, error) {
	o := c.env.Begin(k)
	defer o.End()
	st, err := c.requests.Statfs(o)
	if err != nil {
		return st, err
	}
	in := c.inodes.Lock(o, ino)
	if in == nil || in.Quota.Unlinked() {
		in = c.inodes.Root
		in.Lock(o)
	}
	in.Ref()
	defer in.Unref()
	err = c.quotas.Limit(o, in, &st)
	return st, err
}

// Quota returns the limits of a directory itself, and its usage.
func (c *Client) Quota(k *Caller, dir wire.Ino) (limit, used wire.QuotaAmount, err error) {
	o := c.env.Begin(k)
	defer o.End()
	return c.quotas.Usage(o, dir)
}
