package client

import (
	"syscall"

	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// EndOfFile as the End of a lock.
const EndOfFile = extent.EndOfFile

// Setlk takes, changes or drops a lock. With Wait it may take long; a signal ends it, and
// the rank is told to take the waiter back.
func (c *Client) Setlk(k *Caller, f *File, l wire.FileLock) error {
	if f.snap != nil && l.Type == wire.LockWrite {
		return syscall.EROFS
	} else if f.snap != nil { // so no lock conflicts
		return nil
	}
	o := c.on(k, f)
	defer o.End()
	return c.locks.Set(o, f.h, l)
}

// Getlk returns the first lock that stands against l; Type Unlock when none does.
func (c *Client) Getlk(k *Caller, f *File, l wire.FileLock) (wire.FileLock, error) {
	if f.snap != nil {
		return wire.FileLock{Type: wire.LockUnlock}, nil
	}
	o := c.on(k, f)
	defer o.End()
	return c.locks.Get(o, f.h.Inode, l)
}

// UnlockOwner drops everything that owner holds on f's inode in one of the two name spaces.
// It waits for nothing, and asks nothing when the owner holds nothing.
func (c *Client) UnlockOwner(f *File, owner uint64, flock bool) {
	defer c.on(nil, f).End()
	defer f.h.Inode.Holders.Close(holders.Owner{ID: owner, Flock: flock}) // the release needs the holder
	if in := f.h.Inode; in.Locks.HasOwner(owner, flock) {
		in.Holders.NoteReleaser(holders.Owner{ID: owner, Flock: flock}, f.h.Closer())
		c.locks.UnlockOwner(in, owner, flock)
	}
}

// FilesToClose returns the open files whose lost locks or lost data limit what a caller may change.
// UnlockOwner ends that for a lock, and Release for either.
func (c *Client) FilesToClose(k *Caller) []wire.Ino {
	if !c.env.Holders.AnyLost() && !c.env.Losses.AnyStop() {
		return nil
	}
	caller := op.AuthorOf(k).WithSession()
	return append(c.env.Holders.LostBy(caller), c.env.Losses.OpenFiles(caller)...)
}

// Holds reports whether owner holds a range lock on f's inode.
func (c *Client) Holds(f *File, owner uint64) bool {
	defer c.on(nil, f).End()
	return f.h.Inode.Locks.HasOwner(owner, false)
}

// HoldsWriteLock reports whether this mount has an exclusive lock on f's inode.
func (c *Client) HoldsWriteLock(f *File) bool {
	defer c.on(nil, f).End()
	return f.h.Inode.Locks.HasWriteLock()
}

// LockTickets lists the process and the ticket of each lock that this client holds on ino.
func (c *Client) LockTickets(ino wire.Ino, fn func(*wire.FileLock)) {
	c.cached(ino, func(in *inode.Inode) {
		c.locks.Return(ino, in) // the next lock then gets a higher ticket
		for l := range in.Locks.All() {
			fn(&l)
		}
	})
}

// SetCloseDrain sets the function that returns when UnlockOwner has been called for every file
// of the inode that was closed before. It is called without a lock of this package.
func (c *Client) SetCloseDrain(drain func(wire.Ino)) {
	c.env.Exclusively(func(*op.Op) { c.locks.Drain = drain })
}

// AfterLock makes mappings and the ends of appended files current, all at once. It follows a granted
// lock on f.
func (c *Client) AfterLock(k *Caller, f *File) error {
	if f.snap != nil {
		return nil
	}
	o := c.env.Begin(k)
	defer o.End()
	return c.kernel.AfterLock(o, f.h.Inode)
}

// BeforeUnlock makes lazy writes and stores to mappings visible to other hosts before an unlock.
func (c *Client) BeforeUnlock(k *Caller) error {
	o := c.env.Begin(k)
	defer o.End()
	if err := c.files.BeforeUnlock(o); err != nil {
		return err
	}
	return c.kernel.BeforeUnlock(o)
}
