package client

import (
	"errors"
	"slices"
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/perm"
	"github.com/capstan-fs/capstan/wire"
)

// SquashesRoot reports whether the client's key maps root to nobody.
func (c *Client) SquashesRoot() bool { return c.cfg.Identity != nil && c.cfg.Identity.RootSquash }

// squashedIDs are the ids that a squashed caller has on its host.
type squashedIDs struct {
	active   bool
	uid, gid uint32
}

// Squash maps root's user and group to nobody and takes all capabilities from the caller.
func (k *Caller) Squash() {
	k.squashed = squashedIDs{true, k.UID, k.GID}
	k.UID, k.GID = wire.SquashID(k.UID), wire.SquashID(k.GID)
}

func (k *Caller) squashedCreds() perm.Creds {
	host := perm.OfThread(k.PID, k.squashed.uid, k.squashed.gid)
	return perm.Creds{UID: k.UID, GID: k.GID,
		Groups: slices.DeleteFunc(host.Groups, func(gid uint32) bool { return gid == 0 }),
		Exact:  host.Exact || host.UID == 0 || host.GID == 0} // root is never left to the kernel's check
}

// Access checks rights (R_OK, W_OK, X_OK) for a squashed caller, whom the kernel has checked with
// its privileges.
func (c *Client) Access(k *Caller, ino wire.Ino, rights uint32) error {
	f, err := c.permFileOf(k, ino)
	if err != nil {
		return err
	}
	return k.access(f, perm.Access(rights))
}

// AccessSetattr checks what Setattr leaves to the kernel. open: the caller has the file open.
func (c *Client) AccessSetattr(k *Caller, ino wire.Ino, s SetAttr, open bool) error {
	f, err := c.permFileOf(k, ino)
	if err != nil {
		return err
	}
	if s.Set&wire.SetGID != 0 && s.Attr.GID != f.GID {
		if creds := k.creds(); creds.Exact && !creds.InGroup(s.Attr.GID) {
			return syscall.EPERM
		}
	}
	touches := s.Set&(wire.SetAtimeNow|wire.SetMtimeNow) != 0 && f.UID != k.UID
	if !open && (touches || s.Set&wire.SetSize != 0) {
		return k.access(f, perm.Write)
	}
	return nil
}

func (c *Client) permFileOf(k *Caller, ino wire.Ino) (perm.File, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	in, err := c.byIno(ino)
	if err != nil {
		return perm.File{}, err
	}
	return c.permFileFor(k, in)
}

func (k *Caller) access(f perm.File, want perm.Access) error {
	if perm.Assumed(k.UID, k.GID).MayInAnyGroup(want, f) {
		return nil
	}
	if creds := k.creds(); creds.Exact && !creds.May(want, f) {
		return syscall.EACCES
	}
	return nil
}

// accessProbeDelay is how long a wait for caps lasts before its accessProbe is sent.
const accessProbeDelay = 500 * time.Millisecond

// accessProbe ends a wait for caps that will never come. The rank ignores a cap update for a file
// that the key may no longer use, but it answers an open with an error. A nil probe does nothing.
type accessProbe struct {
	timer *time.Timer
	err   error // guarded by Client.mu
}

func (c *Client) probeAccess(in *Inode, b caps.Bits) *accessProbe {
	if !c.cfg.Identity.Restricted() {
		return nil
	}
	r := &wire.Request{Op: wire.OpOpen, Ino: in.ino}
	if b&caps.AnyWrite != 0 {
		r.OpenFlags = syscall.O_WRONLY | syscall.O_APPEND // an append-only file allows these flags
	}
	p := &accessProbe{}
	p.timer = time.AfterFunc(accessProbeDelay, func() {
		c.mu.Lock()
		defer c.unlockFlush()
		cl, err := c.do(&Caller{Op: "check access", Ino: in.ino}, r)
		c.doneWith(cl)
		if errors.Is(err, syscall.EACCES) || errors.Is(err, syscall.EROFS) || errors.Is(err, eSTALE) {
			p.err = err
			in.changed.wake()
		}
	})
	return p
}

func (p *accessProbe) stop() {
	if p != nil {
		p.timer.Stop()
	}
}
