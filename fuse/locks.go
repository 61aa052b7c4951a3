package fuse

import (
	"cmp"
	"errors"
	"syscall"

	"github.com/hanwen/go-fuse/v2/fuse"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/wire"
)

// Flush is sent at each close of a descriptor: the process's POSIX locks on the file go (F14).
func (fs *fileSystem) Flush(_ <-chan struct{}, in *fuse.FlushIn) fuse.Status {
	if isBatchNode(in.NodeId) { // from a kernel that ignores FOPEN_NOFLUSH
		return fuse.OK
	}
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	if h.endsProbe(in.Pid) {
		return fuse.OK
	}
	h.flushed(in.LockOwner)
	if fs.c.HoldsWriteLock(h.f) {
		k := fs.caller(&in.InHeader)
		fs.syncPages(fs.c.BeforeUnlock(&k))
	}
	closer := fs.callerOf(&in.InHeader)
	err := fs.c.BeforeClose(&closer, h.f)
	fs.unlocker.unlockClosed(h, in.LockOwner)
	err = cmp.Or(fs.c.CloseErrorFor(&closer, h.f), err)
	if errors.Is(err, client.ErrLost) {
		h.reportedLoss.Store(true)
		fs.fhs.lockers.add(h)
	}
	return status(err)
}

func (fs *fileSystem) Release(_ <-chan struct{}, in *fuse.ReleaseIn) {
	if isBatchNode(in.NodeId) {
		fs.batches.release(in.Fh)
		return
	}
	h := fs.fhs.remove(in.Fh)
	if h == nil {
		return
	}
	if fs.fhs.lockers.has(h) {
		fs.unlocker.unlockReleased(h)
		if h.reportedLoss.Load() { // the program's next change waits for the Release below
			defer fs.fhs.lockers.remove(h)
		} else {
			fs.fhs.lockers.remove(h)
		}
		h.dropSavedOwners()
	}
	if fs.c.KernelSize(h.f) <= maxQuickEviction {
		fs.dev.quickRelease(in.Unique)
	}
	fs.c.Release(h.f)
}

// unlocker drops the locks that end when a file is closed.
type unlocker interface {
	unlockClosed(h *handle, owner uint64)
	unlockReleased(h *handle)
}

// unlockClosed drops the POSIX locks of a process that closed a descriptor.
func (fs *fileSystem) unlockClosed(h *handle, owner uint64) { fs.c.UnlockOwner(h.f, owner, false) }

// unlockReleased drops the flock and the OFD locks of a file at its last close.
func (fs *fileSystem) unlockReleased(h *handle) {
	fs.c.UnlockOwner(h.f, h.flockOwner(), true)
	for _, owner := range h.left() {
		// After a RELEASE that was held back beyond drainLimit a newer file may have the same
		// token. The locks of both then stay until that one is closed.
		reused := func(x *handle) bool { return !x.releasing.Load() && x.owns(&wire.FileLock{Owner: owner}) }
		if len(fs.fhs.lockers.matching(h.f.Ino(), reused)) == 0 {
			fs.c.UnlockOwner(h.f, owner, false)
		}
	}
}

func lockOf(in *fuse.LkIn) (l wire.FileLock, st fuse.Status) {
	l = wire.FileLock{Flock: in.LkFlags&fuse.LK_FLOCK != 0, Owner: in.Owner, PID: in.Lk.Pid, Start: in.Lk.Start, End: in.Lk.End}
	switch in.Lk.Typ {
	case syscall.F_RDLCK:
		l.Type = wire.LockRead
	case syscall.F_WRLCK:
		l.Type = wire.LockWrite
	case syscall.F_UNLCK:
		l.Type = wire.LockUnlock
	default:
		return l, fuse.EINVAL
	}
	if l.Flock {
		l.Start, l.End = 0, client.EndOfFile
	}
	return l, fuse.OK
}

func (fs *fileSystem) GetLk(cancel <-chan struct{}, in *fuse.LkIn, out *fuse.LkOut) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	if h.isProbedBy(in.Pid) {
		out.Lk = ownerAsRange(in.Owner)
		return fuse.OK
	}
	l, st := lockOf(in)
	if st != fuse.OK {
		return st
	}
	k := fs.caller(&in.InHeader)
	fs.drainReleases(h.f.Ino(), func(x *handle) bool { return x != h })
	r, err := fs.c.Getlk(&k, h.f, l)
	if err != nil {
		return status(err)
	}
	out.Lk = fuse.FileLock{Start: r.Start, End: r.End, Pid: r.PID, Typ: syscall.F_UNLCK}
	switch r.Type {
	case wire.LockRead:
		out.Lk.Typ = syscall.F_RDLCK
	case wire.LockWrite:
		out.Lk.Typ = syscall.F_WRLCK
	}
	return fuse.OK
}

func (fs *fileSystem) SetLk(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return fs.setLk(cancel, in, false)
}

// SetLkw is the one request that a signal may end with EINTR (B9).
func (fs *fileSystem) SetLkw(cancel <-chan struct{}, in *fuse.LkIn) fuse.Status {
	return fs.setLk(cancel, in, true)
}

func (fs *fileSystem) setLk(cancel <-chan struct{}, in *fuse.LkIn, wait bool) fuse.Status {
	h := fs.fhs.get(in.Fh)
	if h == nil {
		return fuse.EBADF
	}
	l, st := lockOf(in)
	if st != fuse.OK {
		return st
	}
	l.Wait = wait && l.Type != wire.LockUnlock
	k := fs.caller(&in.InHeader)
	if l.Flock {
		l.Owner = h.flockOwner()
	} else if fs.watches && (l.Wait || l.Type != wire.LockUnlock && in.Pid != h.opener) { // the opener may rely on it too
		l.OFD = h.isOFD(l.Owner, in.Pid)
	}
	if l.Type != wire.LockUnlock {
		l.Job = fs.jobs.Of(in.Pid)
		k.Job = l.Job // `capstan top` may start during the wait
		fs.prepareLock(h, &l)
	}
	if l.Type == wire.LockUnlock || l.Type == wire.LockRead && fs.c.HoldsWriteLock(h.f) {
		fs.syncPages(fs.c.BeforeUnlock(&k))
	}
	err := fs.c.Setlk(&k, h.f, l)
	if err == nil && l.Type != wire.LockUnlock {
		fs.syncPages(fs.c.AfterLock(&k, h.f))
	}
	return status(err)
}

// prepareLock drops the locks of closed files that would refuse l or be mistaken for its owner's,
// and records the owner.
func (fs *fileSystem) prepareLock(h *handle, l *wire.FileLock) {
	ino := h.f.Ino()
	fs.fhs.lockers.add(h)
	known := h.owns(l)
	if !l.Wait || !known {
		fs.drainReleases(ino, func(x *handle) bool { return x != h && (!l.Wait || x.owns(l)) })
	}
	if known {
		return
	}
	h.took(l.Owner)
	// A RELEASE that began before took has not seen that the token is in use again.
	for _, x := range fs.fhs.lockers.matching(ino, func(x *handle) bool { return x.releasing.Load() && x.owns(l) }) {
		<-x.unlocked
	}
}
