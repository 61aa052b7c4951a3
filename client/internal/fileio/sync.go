package fileio

import (
	"context"
	"errors"
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/dirtystate"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/wire"
)

// Fsync makes a file's data durable on every in-sync replica, and its metadata in the journal unless a
// rank can recover that from the data. With dataOnly, as in fdatasync, the times do not matter.
func (f *Files) Fsync(o *op.Op, h *inode.Handle, dataOnly bool) error {
	return f.Sessions.AcrossEvictions(o, func() error { return f.fsync(o, h, dataOnly) })
}

func describeSync(in *inode.Inode, dataOnly bool) dirtystate.Sync {
	return dirtystate.Sync{
		DataOnly:        dataOnly,
		Loner:           in.IsFile() && in.Holds(caps.FileExcl|caps.FileWr) && !in.Cap.Revoking() && in.At.IsOpen(),
		ObjectsShowSize: in.ObjectsShowSize(),
		TimesSet:        in.TimeSeq != 0,
		Flushes:         in.Dirty.Flushes(),
	}
}

func (f *Files) fsync(o *op.Op, h *inode.Handle, dataOnly bool) error {
	in := h.Inode
	if err := in.AwaitTruncate(o); err != nil {
		return err
	}
	if err := h.FsyncError(o); err != nil {
		return err
	}
	if err := f.RecallBuffers(o, in); err != nil {
		return err
	}
	in.Use.Stride.Break()
	f.Data.FlushInline(in, true)
	err := f.Data.Settle(o, in)
	if err == nil {
		err = f.AnnouncePages(o, in)
	}
	if err == nil && in.Dirty.Unsent() && in.Cap.ID() == 0 { // a rank that has lost the file must hear of it first
		err = f.Caps.Need(o, in, h, caps.FileWr)
	}
	if err != nil {
		return err
	}
	upTo := (*session.Session).Unsafe
	if describeSync(in, dataOnly).Recoverable() {
		upTo = (*session.Session).AtRisk
		f.Caps.FlushRecoverable(in)
	} else {
		f.Caps.FlushDirty(in)
	}
	err = f.Sessions.AwaitSafe(o, func(s *session.Session) wire.Tid {
		if s == in.At || in.LeasesFrom(s) {
			return upTo(s)
		}
		return 0
	})
	if err != nil {
		return err
	}
	return h.FsyncError(o)
}

// OthersMayBuffer reports whether another host may have writes of a file in its buffer. Hosts that write
// a file at the same time, each in its region or lazily, are left to sync their own parts.
func OthersMayBuffer(in *inode.Inode) bool {
	return in.IsFile() && !in.Holds(caps.FileWr) && !in.Holds(caps.FileRd) && !in.Holds(caps.FileLazy) &&
		!in.Knows(wire.MaskFile)
}

// RecallBuffers waits until other hosts have stored what they had buffered of a file.
func (f *Files) RecallBuffers(o *op.Op, in *inode.Inode) error {
	if !OthersMayBuffer(in) {
		return nil
	}
	err := f.Requests.Fetch(o, in, wire.MaskFile)
	if errors.Is(err, syscall.ESTALE) { // the file is gone for every host
		return nil
	}
	return err
}

// AnnouncePages makes other hosts drop their pages after a write-back without Fw.
func (f *Files) AnnouncePages(o *op.Op, in *inode.Inode) error {
	if !in.HasLateTime() {
		return nil
	}
	return f.Caps.Need(o, in, nil, caps.FileWr)
}

// Flush waits until everything that the client has is durable, or is recorded as lost.
func (f *Files) Flush(ctx context.Context) error {
	o := f.Env.Begin(&op.Caller{Cancel: ctx.Done()})
	defer o.End()
	return f.Sessions.AcrossEvictions(o, func() error {
		if err := f.Data.SettleAll(o, func(*inode.Inode) bool { return true }); err != nil {
			return err
		}
		for in := range f.Caps.Inodes.Active.Each(o) {
			f.Caps.FlushDirty(in)
		}
		if err := f.Atimes.Sync(o); err != nil {
			return err
		}
		return f.Sessions.AwaitSafe(o, (*session.Session).Unsafe)
	})
}
