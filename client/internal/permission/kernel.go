package permission

import (
	"context"
	"strings"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// The kernel asks for the attributes before it checks a permission. But it ignores the reply if anything
// has touched the inode meanwhile (S1), and on a busy file something always has. So after a change of mode
// or owner, the reply waits until the kernel has adopted that change in another way.

// adoptionLimit bounds that wait, because the caller may hold a lock that the adoption needs.
const adoptionLimit = time.Second

// Adopt precedes a reply with attributes by which the kernel may check a permission.
func (c *Checker) Adopt(o *op.Op, in *inode.Inode) error {
	if o.Kernel == nil || !in.Kernel.Auth.Old() {
		return nil
	}
	return c.refreshKernel(o, in, false)
}

// refreshKernel makes the kernel adopt the cached owner and mode. After a failure the inode is Stuck.
func (c *Checker) refreshKernel(o *op.Op, in *inode.Inode, drain bool) error {
	auth, isDir, kernel := &in.Kernel.Auth, in.IsDir(), o.Kernel
	upTo, reported := auth.Last(), auth.Stuck()
	refreshed, done := context.WithTimeout(context.Background(), adoptionLimit)
	go func() {
		defer done()
		if err := kernel.RefreshAuth(in.Ino, isDir, drain); err == nil {
			in.Run("", func(*op.Op) { auth.Adopt(upTo) })
		} else if !reported {
			c.Inodes.Env.Log.Warn().Err(err).Stringer("ino", in.Ino).
				Msg("the kernel may have an old owner or mode of a file: the mount checks its permissions itself")
		}
	}()
	if err := o.Wait(op.ForKernel.On(in.Ino), refreshed.Done()); err != nil {
		return err
	}
	auth.Tried(upTo)
	return nil
}

// Confirm repeats the kernel's check of some rights if the kernel could not be given the current owner
// and mode. An idmapped caller whose ids on this host do not suffice goes back to the kernel.
func (c *Checker) Confirm(o *op.Op, in *inode.Inode, want perm.Access) error {
	if !in.Kernel.Auth.Stuck() || !o.Restricted() {
		return nil
	}
	switch f, err := c.File(o, in); {
	case err != nil:
		return err
	case o.Idmapped == nil:
		return Access(o, f, want)
	case o.Creds().May(want, f):
		return nil
	}
	return syscall.ESTALE
}

// ConfirmSetattr is Confirm for a setattr that names no open file. A touch is always checked, because the kernel
// lets the owner in its cache pass without asking for the attributes.
func (c *Checker) ConfirmSetattr(o *op.Op, in *inode.Inode, set wire.SetMask) error {
	if set&wire.SetSize != 0 {
		return c.Confirm(o, in, perm.Write)
	}
	if set&(wire.SetAtimeNow|wire.SetMtimeNow) == 0 || !o.Restricted() {
		return nil
	}
	switch f, err := c.File(o, in); {
	case err != nil || f.UID == o.UID && o.Idmapped == nil:
		return err
	case o.Creds().Owns(f):
		return nil
	case o.Idmapped != nil && in.Kernel.Auth.OldOwner():
		return c.recheck(o, in)
	case o.Idmapped != nil:
		return c.Confirm(o, in, perm.Write)
	default:
		return Access(o, f, perm.Write)
	}
}

// GoesByMode reports whether the rights to read and write a file also apply to an xattr of it.
func GoesByMode(xattrName string) bool { return strings.HasPrefix(xattrName, "user.") }
