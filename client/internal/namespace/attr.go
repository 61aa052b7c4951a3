package namespace

import (
	"cmp"
	"errors"
	"strings"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/permission"
	"github.com/capstan-fs/capstan/client/internal/quota"
	"github.com/capstan-fs/capstan/client/internal/request"
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// Stat makes the attributes of in current. Without forStat the answer only precedes a read or a seek.
func (n *Namespace) Stat(o *op.Op, in *inode.Inode, forStat bool) (fileio.BlockCount, error) {
	err, mask := in.AwaitTruncate(o), inode.StatMask
	if !in.Cap.Issued().Has(caps.XattrShared) {
		mask |= wire.MaskXattr // a change of xattrs moves ctime
	}
	switch {
	case err != nil || in.Shows(mask):
	case forStat:
		err = n.Walk.Stat(o, in, mask)
	default:
		err = n.Requests.Fetch(o, in, mask)
	}
	if err != nil {
		return fileio.BlockCount{}, err
	}
	life := n.Files.Sessions.Life
	count, err := n.Files.CountBlocks(o, in, forStat)
	n.Files.Sessions.CheckFence(o, life, err)
	if life != n.Files.Sessions.Life && !errors.Is(err, op.ErrInterrupted) { // an eviction has outdated the attributes too
		return n.Stat(o, in, forStat)
	}
	return count, err
}

// Modes returns the attributes of a directory of which only mode and owner are sure to be current. It
// reports false if all are, if not even these are, if the kernel has yet to adopt them, or if it is time
// to ask for Fs again.
func (n *Namespace) Modes(dir *inode.Inode) (inode.Attr, bool) {
	if !dir.IsDir() || n.Env.Wrong != 0 || dir.Seen&inode.StatMask != inode.StatMask || dir.Shows(inode.StatMask) ||
		!dir.Knows(wire.MaskAuth) || dir.Kernel.Auth.Old() {
		return inode.Attr{}, false
	}
	if d, now := dir.AsDir(), n.Env.Now(); !dir.HasParts() && !d.Shared && d.Regain.Due(now, d.Timeouts.JustChanged(now)) {
		return inode.Attr{}, false
	}
	return inode.Attr{Attr: dir.Attr, Ino: dir.Ino, Blocks: 8}, true
}

// Setattr changes attributes. The answer has no timeout, because the kernel does not check it against
// invalidations that have overtaken it.
func (n *Namespace) Setattr(o *op.Op, in *inode.Inode, set wire.SetMask, to wire.SetAttr) (inode.Attr, error) {
	if o.At(mountstate.Applied) {
		return n.finishSetattr(o, in, set)
	}
	r := &wire.Request{Op: wire.OpSetattr, Ino: in.Ino, Set: set, Attr: to}
	var cl *request.Call
	var charge quota.Charge
	defer n.Quotas.End(&charge)
	err := in.AwaitTruncate(o)
	if err == nil {
		err = n.Quotas.Chown(o, &charge, in, r)
	}
	switch {
	case err != nil:
	case set&wire.SetSize != 0 && in.IsFile():
		cl, err = n.Files.Resize(o, in, r)
	case set&wire.SetTimes != 0 && permission.MaySetTimes(o, in) && setsTimesLocally(in, set):
		if err := in.AdmitAttrs(o, in.Attr.Size); err != nil {
			return inode.Attr{}, err
		}
		in.SetTimesLocally(set, to, n.Env.Wall())
		n.Atimes.Carry(in, set)
	default:
		if set&wire.SetTimes != 0 { // the mtime of earlier writes would overwrite the new one
			err = n.Files.SettleWrites(o, in)
		}
		if err == nil {
			cl, err = n.Permit.AsOwner(o, in, r)
			n.Atimes.Carry(in, set)
		}
	}
	defer cl.Release()
	if err == nil && cl != nil {
		in = cmp.Or(cl.Target, in)
		if t := cl.Reply.Target; t == nil || t.Valid&inode.StatMask != inode.StatMask {
			err = n.Requests.Refresh(o, in, inode.StatMask)
		}
	}
	if err != nil {
		return inode.Attr{}, err
	}
	if cl != nil {
		in.Kernel.Auth.AdoptAll() // the kernel never ignores this reply
	}
	return in.ShowOnce(), nil
}

// finishSetattr answers for a change that a crashed process has made. Unlike a stat it does not wait for the
// kernel's pages, which stay as they are until a truncation is answered (F4).
func (n *Namespace) finishSetattr(o *op.Op, in *inode.Inode, set wire.SetMask) (inode.Attr, error) {
	if err := n.Requests.Refresh(o, in, inode.StatMask); err != nil {
		return inode.Attr{}, err
	}
	if set&wire.SetSize != 0 {
		in.Kernel.Resized(in.Attr.Size)
		in.Kernel.TruncatedBy(o.PID, n.Env.Now())
	}
	return in.ShowOnce(), nil
}

// setsTimesLocally reports whether mtime and atime can change under Fx, where nobody else can look.
// So a copy that sets the times after writing costs no request, and its data stays buffered.
func setsTimesLocally(in *inode.Inode, set wire.SetMask) bool {
	return set&^(wire.SetTimes|wire.SetCtime) == 0 && in.IsFile() && !in.Cap.Revoking() && in.Use.Writes() == 0 &&
		in.Knows(wire.MaskFile) && in.Cap.Issued().Has(caps.FileExcl|caps.FileWr)
}

// SetFlags replaces the flags of chattr(1).
func (n *Namespace) SetFlags(o *op.Op, in *inode.Inode, flags wire.InodeFlags) error {
	if changes, err := n.Permit.SetFlags(o, in, flags); !changes {
		return err
	}
	if err := n.Files.SettleWrites(o, in); err != nil {
		return err
	}
	return n.Requests.Run(o, &wire.Request{Op: wire.OpSetxattr, Ino: in.Ino, Xname: wire.InodeFlagsXattr, InodeFlags: &flags})
}

// Virtual begins the names of the xattrs that no list has: statistics and settings, as CephFS names them.
const Virtual = "ceph."

// ChangeXattr runs a setxattr or rmxattr.
func (n *Namespace) ChangeXattr(o *op.Op, in *inode.Inode, r *wire.Request) error {
	if r.Xname == auditlog.Xattr && o.Thread { // only `capstan audit` sets it
		return syscall.EPERM
	}
	var charge quota.Charge
	defer n.Quotas.End(&charge)
	err := permission.QuotaXattr(o, r.Xname)
	if err == nil && permission.GoesByMode(r.Xname) {
		err = n.Permit.Confirm(o, in, perm.Write)
	}
	if err == nil && r.Op == wire.OpSetxattr && !strings.HasPrefix(r.Xname, Virtual) {
		err = n.Quotas.Xattr(o, &charge, in, wire.KV{Key: r.Xname, Val: r.Xval})
	}
	if err != nil {
		return err
	}
	cl, err := n.Permit.AsOwner(o, in, r)
	cl.Release()
	if err == nil && (cl.Reply.Target == nil || !cl.Reply.Target.HasXattrs) {
		in.MarkStale(wire.MaskXattr | wire.MaskAuth)
	}
	return err
}
