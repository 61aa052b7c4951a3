package inode

import (
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/wire"
)

// This file has the changes of attributes that the client makes ahead of the rank: under Fx, as the
// prediction of an asynchronous request, or again after an eviction. Those of writes are in merge.go.

// SetTimesLocally applies a setattr of times under Fx. The next flush carries it.
func (in *Inode) SetTimesLocally(set wire.SetMask, to wire.SetAttr, now wire.Time) {
	a := &in.Attr
	var also wire.SetMask
	if atime, _ := in.setTimes(set, to, now); atime {
		also = wire.SetAtime
	}
	a.Ctime = wire.MaxTime(a.Ctime, now)
	if set&wire.SetCtime != 0 {
		a.Ctime = wire.MaxTime(a.Ctime, to.Ctime)
	}
	in.TimeSeq++
	in.MarkDirty(also)
	in.SaveSetAttrs()
}

// ResizeLocally applies a truncation under Fx, like a write. No stored data may lie beyond size.
func (in *Inode) ResizeLocally(size uint64) {
	if size != in.Attr.Size {
		in.Blocks.Forget()
	}
	in.Attr.Size = min(in.Attr.Size, size)
	in.Wrote(extent.Between(size, size))
	in.SaveSetAttrs()
	in.Kernel.Resized(in.Attr.Size)
}

// AssumeSize applies a truncation that is answered to the kernel before the rank's reply.
func (in *Inode) AssumeSize(size uint64) { in.Attr.Size = size }

// RevertSize takes AssumeSize back after the rank has refused. The kernel has the assumed size.
func (in *Inode) RevertSize(size uint64) {
	in.Attr.Size = size
	in.MarkStale(wire.MaskFile)
	in.Kernel.FallBehind()
}

// Reapply makes the size and times dirty again that an evicted session had not flushed. They count
// as set, since the rank's size recovery has moved mtime.
func (in *Inode) Reapply(old wire.Attr, set wire.SetMask, timeSeq uint32) {
	a := &in.Attr
	a.Size = max(a.Size, old.Size)
	a.Sparse = a.Sparse || old.Sparse
	a.Mtime, a.Atime = old.Mtime, old.Atime
	in.TimeSeq = max(in.TimeSeq, timeSeq) + 1
	in.MarkDirty(set | wire.SetSize)
	in.SaveSetAttrs()
}

// ForgetTruncations follows an eviction. The rank may have lost one that it had answered.
func (in *Inode) ForgetTruncations() { in.TruncSeq = 0 }

// PredictShrink applies the size of an asynchronous truncation. TruncSeq comes with the next caps: a
// predicted one would stay ahead of the rank's if the request were lost.
func (in *Inode) PredictShrink(size uint64, now wire.Time) {
	in.Attr.Size, in.Attr.Mtime = size, now
	in.Changes.BeginAsyncTruncate()
	in.Blocks.Forget()
}

// PredictEntries adds an entry to the attributes of a directory if n is +1, or removes one if it is -1.
func (in *Inode) PredictEntries(entry *Inode, n int, now wire.Time) {
	in.Attr.Size += uint64(n)
	if entry.IsDir() {
		in.Attr.Nlink += uint32(n)
	}
	in.Attr.Mtime = now
	in.MarkFresh(wire.MaskFile)
	in.PredictCtime(now)
}

// PredictLink adds a second name, with which the file leaves its directory's delegation.
func (in *Inode) PredictLink(now wire.Time) {
	in.Attr.Nlink++
	in.Embedded = false
	in.PredictCtime(now)
}

// PredictUnlink removes the only name.
func (in *Inode) PredictUnlink(now wire.Time) {
	in.Attr.Nlink = 0
	in.Embedded = false
	in.Quota.Unlink()
	in.PredictCtime(now)
}

// NoteOwnChange says that the present ctime comes from a request of this client, which may have made the inode.
func (in *Inode) NoteOwnChange(made bool) {
	in.OwnCtime = in.Attr.Ctime
	in.MadeHere = in.MadeHere || made
}

// PredictCtime ends each prediction, and mirrors its result.
func (in *Inode) PredictCtime(now wire.Time) {
	in.Attr.Ctime = wire.NextCtime(in.Attr.Ctime, now)
	in.OwnCtime = in.Attr.Ctime
	in.Save()
}

// PredictAttrs applies a setattr, setxattr or rmxattr, except for a change of size.
func (in *Inode) PredictAttrs(r *wire.Request, now wire.Time) {
	a := &in.Attr
	if r.Op == wire.OpSetattr {
		a.Mode, a.UID, a.GID = r.OwnerAndMode(a.Mode, a.UID, a.GID)
		if r.Set&wire.SetMode != 0 {
			in.Xattrs = xattr.Chmod(a.Mode, in.Xattrs)
		}
	} else {
		out := xattr.Apply(r, a.Mode, in.Xattrs)
		if !out.Changed {
			return
		}
		if out.Mode != a.Mode {
			in.Kernel.AuthChanged(false)
		}
		a.Mode, in.Xattrs, in.HasACL = out.Mode, out.List, xattr.HasACL(out.List)
	}
	atime, mtime := in.setTimes(r.Set, r.Attr, now)
	if atime { // the rank counts each, but not the mtime of a directory
		in.TimeSeq++
	}
	if mtime && !in.IsDir() {
		in.TimeSeq++
	}
	in.PredictCtime(now)
}
