package client

import (
	"context"
	"errors"
	"time"

	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// A mount that allows idmapped mounts cannot repeat the kernel's permission checks (permit.go), because
// it does not know by which ids a caller goes. It makes sure instead that the kernel has checked the
// right inode with the right owner. If that is in doubt the call gets ESTALE, and the kernel repeats
// its path walk and its checks.

// Idmapped marks a Caller whose ids cannot be compared with owners.
type Idmapped interface {
	// LookedUp reports whether the kernel has had ino under a name ever since the thread looked it up.
	LookedUp(thread uint32, dir wire.Ino, name string, ino wire.Ino) bool
	// RefreshAuth makes the kernel adopt the cached owner and mode. With drain it then waits for the
	// calls that hold the inode's lock.
	RefreshAuth(ino wire.Ino, isDir, drain bool) error
}

// refreshLimit bounds the wait for RefreshAuth.
const refreshLimit = time.Second

// kernelAuth says whether the kernel may go by an old owner or mode of an inode. It counts changes.
type kernelAuth struct {
	last, lastOfOwner uint32
	adopted           uint32
}

func (a *kernelAuth) change(owner bool) {
	if a.last++; owner {
		a.lastOfOwner = a.last
	}
}

func (a *kernelAuth) oldOwner() bool { return a.lastOfOwner > a.adopted }
func (a *kernelAuth) old() bool      { return a.last > a.adopted }

// noteAuth precedes the merge of a rank's attributes.
func (in *Inode) noteAuth(m *wire.Attr) {
	a := &in.attr
	if owner := a.UID != m.UID || a.GID != m.GID; in.nlookup > 0 && (owner || a.Mode != m.Mode) {
		in.kernelAuth.change(owner)
	}
}

// refreshAuth may drop the lock. After a failure the inode's changes stay refused.
func (c *Client) refreshAuth(k *Caller, in *Inode, drain bool) error {
	upTo, isDir, kernel := in.kernelAuth.last, in.isDir(), k.Idmapped
	refreshed, done := context.WithTimeout(context.Background(), refreshLimit)
	go func() {
		defer done()
		if err := kernel.RefreshAuth(in.ino, isDir, drain); err != nil {
			c.log.Warn().Err(err).Stringer("ino", in.ino).Msg("the kernel may have an old owner of a file: changing it fails with ESTALE")
			return
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		in.kernelAuth.adopted = max(in.kernelAuth.adopted, upTo)
	}()
	k.why = reason{kind: waitKernel, ino: in.ino}
	return c.await(k, refreshed.Done())
}

// recheck sends a call back to the kernel, once that knows the inode's owner and mode.
func (c *Client) recheck(k *Caller, in *Inode) error {
	if in.kernelAuth.old() && in.nlookup > 0 {
		if err := c.refreshAuth(k, in, false); err != nil {
			return err
		}
	}
	return eSTALE
}

// refreshForOpen spares fchmod and its like the ESTALE, which the kernel repeats only for paths.
func (c *Client) refreshForOpen(k *Caller, in *Inode) error {
	if k.Idmapped == nil || !in.kernelAuth.oldOwner() {
		return nil
	}
	return c.refreshAuth(k, in, true)
}

// changeAsChecked runs a change that is reserved to the owner, if that is who the kernel took it for.
func (c *Client) changeAsChecked(k *Caller, in *Inode, r *wire.Request) (*call, error) {
	for {
		if in.kernelAuth.oldOwner() && !k.creds().Owns(in.permFile()) {
			return nil, c.recheck(k, in)
		}
		try, owner := *r, *k
		try.Expect, owner.UID = &wire.Expect{Owner: true}, in.attr.UID
		if cl, err := c.change(&owner, &try); !errors.Is(err, errUnexpected) {
			return cl, err
		}
		if err := c.fetch(k, in, wire.MaskAuth); err != nil {
			return nil, err
		}
	}
}

// permitIdmappedRemoval follows the kernel's check of a removal from a sticky directory, or of the move
// of a directory. What the caller's ids on this host permit needs no second look.
func (c *Client) permitIdmappedRemoval(k *Caller, x removal, in *Inode, f perm.File, sticky bool) error {
	if !in.kernelAuth.old() && k.Idmapped.LookedUp(k.PID, x.dir, x.name, in.ino) {
		return nil
	}
	creds, movesDir := k.creds(), x.reparents && in.isDir()
	if creds.Exact && (!sticky || creds.Owns(f)) && (!movesDir || creds.May(perm.Write, f)) {
		return nil
	}
	return c.recheck(k, in)
}
