package filelock

import (
	"cmp"

	"github.com/capstan-fs/capstan/client/internal/holders"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/wire"
)

// noteHolder records who asks for a lock, in case that it is lost.
func noteHolder(o *op.Op, h *inode.Handle, lk wire.FileLock) {
	if lk.Type == wire.LockUnlock {
		return
	}
	locker := op.AuthorOf(&o.Caller)
	if o.Thread {
		locker.Thread = cmp.Or(lk.PID, o.PID) // the process outlives its threads
	}
	h.Inode.EnsureHolders().Ask(lk, holders.Program{Ino: h.Inode.Ino, Locker: locker, Opener: h.Opener().Thread, OFD: lk.OFD})
}

// noteRelease records a request that may end an exclusive lock. If the client is cut off, the changes
// under that lock have not reached the rank either. in may be nil.
func (l *Locks) noteRelease(in *inode.Inode, lk wire.FileLock) {
	if in != nil && lk.Type != wire.LockWrite && in.Locks.HasWriteLock() && in.Locks.HasOwner(lk.Owner, lk.Flock) {
		in.Holders.BeginRelease(holders.OwnerOf(lk), l.Env.LastOrder())
	}
}
