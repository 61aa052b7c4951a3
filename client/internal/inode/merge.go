package inode

import (
	"syscall"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// Merge takes attributes from a rank's message. The client's changes that are not flushed are newer
// than those, but a truncation that they show is newer than the client's size.
func (in *Inode) Merge(st *wire.InodeStat) {
	in.hideOutdated(st)
	a, m := &in.Attr, &st.Attr
	before, size, timeSeq := *a, in.StatSize(), in.TimeSeq
	in.table.Tickets.Put(st.Ino, st.Ticket)
	in.mergeBufferedSize(st)
	if typ := m.Mode & syscall.S_IFMT; typ != 0 {
		a.Mode, in.Embedded = a.Mode&0o7777|typ, st.Embedded
		in.Watched = st.Watched
		in.Quota.merge(st.Realm, in.table.QuotaGen.Load())
	}
	if in.Seen == 0 {
		a.Rdev, a.Btime, in.Target = m.Rdev, m.Btime, st.Target
	}
	if l := st.FileLayout(); l.ObjectSize != 0 && l != in.Layout {
		in.Layout = l
		in.Blocks.Forget()
	}
	if len(st.Origins) > 0 && st.TruncSeq >= in.TruncSeq {
		in.Clone = true
		in.table.Snapshots.SetOrigins(in.Ino, in.Layout, st.Origins)
	}
	if st.Valid&wire.MaskAuth != 0 {
		if owner := a.UID != m.UID || a.GID != m.GID; owner || a.Mode != m.Mode {
			in.Kernel.AuthChanged(owner)
		}
		a.Mode, a.UID, a.GID, a.Btime, a.Rdev = m.Mode, m.UID, m.GID, m.Btime, m.Rdev
		in.HasACL, in.Flags = st.HasACL, st.Flags
	}
	if st.Valid&wire.MaskLink != 0 {
		a.Nlink, in.HeldElsewhere = m.Nlink, st.HeldElsewhere
	}
	if st.HasXattrs {
		in.Xattrs, in.HasACL = st.Xattrs, st.HasACL
	}
	if st.Valid&wire.MaskFile != 0 {
		in.mergeFile(st)
		in.WrittenElsewhere = st.WrittenElsewhere
	} else if st.TruncSeq > in.TruncSeq && st.Cap != nil && st.Cap.Pending&(caps.FileWr|caps.FileRd) != 0 {
		// Others write too, so the rank does not know the size. But a flush that misses this truncation
		// would change no size, and a read would return zeros up to the old one.
		in.truncated(st)
	}
	if st.TimeSeq > in.TimeSeq { // likewise: further writes come after these times were set
		a.Atime, a.Mtime, in.TimeSeq = m.Atime, m.Mtime, st.TimeSeq
	}
	a.Ctime, a.Change, in.Seen = wire.MaxTime(a.Ctime, m.Ctime), max(a.Change, m.Change), in.Seen|st.Valid
	in.KeepAtime(before.Atime, timeSeq)
	if before.Size != a.Size || before.Mtime != a.Mtime {
		in.Kernel.FallBehind()
		in.Kernel.MayHaveSize(before.Size)
	}
	if in.StatSize() > size {
		in.Kernel.Grew()
	}
	in.Save()
}

// hideOutdated removes from a message what asynchronous requests have changed since.
func (in *Inode) hideOutdated(st *wire.InodeStat) {
	if in.Changes.Async() == 0 {
		return
	}
	st.Valid, st.HasXattrs = st.Valid&wire.MaskFile, false
	if in.IsDir() || in.Changes.AsyncTruncate() {
		st.Valid = 0
	}
	st.Embedded = st.Embedded && in.Embedded
	if st.TimeSeq < in.TimeSeq {
		st.Attr.Atime, st.Attr.Mtime, st.TimeSeq = in.Attr.Atime, in.Attr.Mtime, in.TimeSeq
	}
	if in.Quota.Unlinked() {
		st.Realm = wire.RealmUnlinked
	}
}

// HideReplayed removes the attributes from a message while the rank has yet to run replayed requests.
// A chmod would seem undone until then. The cached values stay true, under caps that were never lost.
func (in *Inode) HideReplayed(st *wire.InodeStat) {
	if in.Changes.Replays() > 0 {
		st.Valid, st.HasXattrs = 0, false
	}
}

// StatSize is the size that the kernel is shown. A stat only pauses another host's writer, so its last
// bytes may not be stored. I/O goes by Attr.Size, which never exceeds the stored data.
func (in *Inode) StatSize() uint64 { return max(in.Attr.Size, in.BufferedSize) }

func (in *Inode) mergeBufferedSize(st *wire.InodeStat) {
	switch {
	case st.Valid&wire.MaskFile != 0 || st.TruncSeq > in.TruncSeq:
		in.BufferedSize = st.BufferedSize
	case st.Attr.Mode != 0 && st.Cap != nil && st.Cap.Pending&(caps.FileRd|caps.FileWr) != 0:
		// The buffer has been stored or lost, and the rank's size says which.
		in.Attr.Size, in.BufferedSize = max(in.Attr.Size, min(in.BufferedSize, st.Attr.Size)), 0
	}
}

func (in *Inode) mergeFile(st *wire.InodeStat) {
	a, m, d := &in.Attr, &st.Attr, &in.Dirty
	// A flush in flight is newer than the message only if Fw was held all along: a rank that has
	// revoked Fw has had the flush. A new holder of the rank, though, speaks before it has replayed it.
	ours := d.Unsent() || in.Use.Writes() > 0 ||
		d.Flushes() > 0 && (d.Resent() || st.Cap != nil && in.Cap.Granted()&st.Cap.Pending&(caps.FileWr|caps.FileBuffer) != 0)
	switch {
	case st.TruncSeq > in.TruncSeq:
		in.truncated(st)
	case st.TruncSeq < in.TruncSeq:
		return // it was sent before a truncation that is known
	case ours:
		a.Size = max(a.Size, m.Size)
	case a.Size != m.Size:
		a.Size = m.Size
		in.Blocks.Forget()
	}
	a.Sparse = a.Sparse && ours || m.Sparse
	switch {
	case !ours:
		a.Atime, a.Mtime, in.TimeSeq = m.Atime, m.Mtime, st.TimeSeq
	case st.TimeSeq == in.TimeSeq: // otherwise the client has set them since
		a.Atime, a.Mtime = m.Atime, wire.MaxTime(a.Mtime, m.Mtime)
	}
}

func (in *Inode) truncated(st *wire.InodeStat) {
	in.TruncSeq, in.Attr.Size = st.TruncSeq, st.Attr.Size
	in.Inline.Forbid()
	in.Blocks.Forget()
}

// Refreshed follows Merge and the message's cap. A group is fresh if its value came with the message,
// or if it was fresh under one of the bits that the client had before.
func (in *Inode) Refreshed(had caps.Bits, st *wire.InodeStat) {
	if in.fresh &= capstate.Guarded(had); in.fresh&wire.MaskFile == 0 {
		in.Blocks.Forget() // others may have written
	}
	valid := st.Valid & wire.MaskAll
	if !st.HasXattrs {
		valid &^= wire.MaskXattr // they are current, but not in the message
	}
	in.fresh |= valid
}

// LearnType takes the file type from a reply that has no attributes, unless some are known.
func (in *Inode) LearnType(typ uint32) {
	if in.Seen == 0 {
		in.Attr.Mode |= typ
	}
}

// DirRemoved follows the reply to an rmdir, after which the directory has no links.
func (in *Inode) DirRemoved() { in.Attr.Nlink = 0 }

// KeepAtime keeps the time of a read, unless the times were set since.
func (in *Inode) KeepAtime(atime wire.Time, timeSeq uint32) {
	if in.TimeSeq == timeSeq && atime != (wire.Time{}) {
		in.Attr.Atime = wire.MaxTime(in.Attr.Atime, atime)
	}
}

// Wrote changes size and times for a write of r.
func (in *Inode) Wrote(r extent.Range) {
	if r.Off > in.Attr.Size {
		in.MarkSparse()
	}
	var grown wire.SetMask
	if r.End > in.Attr.Size {
		in.Attr.Size = r.End
		grown = wire.SetSize
	}
	in.touch(in.Wall())
	in.MarkDirty(grown)
}

// setTimes applies those of a setattr, and reports which it has set.
func (in *Inode) setTimes(set wire.SetMask, to wire.SetAttr, now wire.Time) (atime, mtime bool) {
	apply := func(t *wire.Time, given, current wire.SetMask, value wire.Time) bool {
		if set&current != 0 {
			*t = now
		} else if set&given != 0 {
			*t = value
		}
		return set&(given|current) != 0
	}
	return apply(&in.Attr.Atime, wire.SetAtime, wire.SetAtimeNow, to.Atime), apply(&in.Attr.Mtime, wire.SetMtime, wire.SetMtimeNow, to.Mtime)
}

// MarkSparse notes that the file may have holes.
func (in *Inode) MarkSparse() {
	if !in.Attr.Sparse {
		in.Attr.Sparse = true
		in.MarkDirty(wire.SetSparse)
	}
}

// Wall returns the time for a change or an access.
func (in *Inode) Wall() wire.Time { return in.table.Env.Wall() }

// touch gives the times of a write. An mtime in the future comes back to now. Beside other writers
// that holds only for one that was set, since theirs may come from a clock that is ahead.
func (in *Inode) touch(now wire.Time) {
	a := &in.Attr
	if a.Ctime.Before(a.Mtime) || now.Before(a.Mtime) && in.Cap.Implemented().Has(caps.FileExcl) {
		a.Mtime, in.TimeSeq = now, in.TimeSeq+1
	}
	a.Mtime, a.Ctime = wire.MaxTime(a.Mtime, now), wire.NextCtime(a.Ctime, now)
}

// MarkDirty records a local change of mtime, ctime and the attributes in also.
func (in *Inode) MarkDirty(also wire.SetMask) {
	in.OwnCtime = in.Attr.Ctime
	if in.Dirty.Mark(also, in.table.Env.Now) {
		in.Activate()
	}
	in.Save()
}

// WroteLate records the time of pages that were written back without Fw.
func (in *Inode) WroteLate(now wire.Time) { in.Dirty.WroteLate(now, in.TimeSeq) }

// ApplyLateTime puts that time into the attributes, once Fw is held. If another host has set the times
// meanwhile, that was before the write-back only if ctime is older.
func (in *Inode) ApplyLateTime() {
	a := &in.Attr
	late, timeSeq := in.Dirty.TakeLate()
	if in.TimeSeq == timeSeq || a.Ctime.Before(late) {
		if a.Ctime.Before(a.Mtime) {
			in.touch(late)
		}
		a.Mtime = wire.MaxTime(a.Mtime, late)
	}
	a.Ctime = wire.MaxTime(a.Ctime, late)
	in.MarkDirty(0)
}

// Wanted returns the caps that the open files need.
func (in *Inode) Wanted() caps.Bits {
	return in.Use.Wanted(&in.Cap, capstate.Situation{Now: in.table.Env.Now(), Delay: in.table.WantedDelay,
		Unflushed: in.Buffer != nil || in.HasLateTime(), Mapped: in.Mapping.MayBeDirty(), Inline: in.Inline.Active()})
}

// Save mirrors what a successor process needs. It precedes the reply to the kernel that depends on it.
func (in *Inode) Save() {
	state, r, a, k := in.table.Env.State, in.Saved, &in.Attr, &in.Kernel
	dirty := in.Dirty.Unsent() || in.Dirty.Flushes() > 0
	in.attrsSet = in.attrsSet && dirty
	in.settleHistory()
	if state == nil || r == nil && k.Lookups() == 0 && !in.IsRoot() {
		return
	}
	if r == nil {
		r = state.Inodes.Add(mountstate.Inode{Ino: in.Ino})
		in.Saved = r
	}
	in.saveUnflushed(state) // first, since the size makes an append count as accepted
	r.Parent, r.Size, r.Mode, r.UID, r.GID, r.Nlink = in.Location().Parent, a.Size, a.Mode, a.UID, a.GID, a.Nlink
	r.Pool, r.ObjectSize, r.TruncSeq, r.Realm = in.Layout.Pool, in.Layout.ObjectSize, in.TruncSeq, in.Quota.Realm()
	in.Errors.save(r)
	r.Dirty = dirty
	if in.IsFile() && a.Nlink == 1 && in.relocated.Load() { // the record has no room for a flag
		r.Nlink = 2
	}
	stale := k.OldPages() || in.HasStalePages()
	r.Cached, r.Mapped = k.Pages() || stale, in.Mapping.MayBeDirty()
	r.Current = r.Mapped && !stale && !in.Mapping.Lost()
	r.Lookups = k.Lookups()
}

// Restore takes what the mount's previous process has saved. It leaves the inode as an eviction would:
// without caps, and with the last known attributes.
func (in *Inode) Restore(r *mountstate.Inode) {
	in.Locate(r.Parent, "")
	in.relocated.Store(r.Nlink > 1)
	in.Saved = r
	in.Attr = wire.Attr{Size: r.Size, Mode: r.Mode, UID: r.UID, GID: r.GID, Nlink: r.Nlink}
	// Striping comes with the caps, without which no object is addressed.
	in.Layout, in.TruncSeq = wire.PlainLayout(r.Pool, r.ObjectSize), r.TruncSeq
	in.Quota.Assume(r.Realm)
	in.Cap.Inherit(false)
	in.Errors.restore(r)
	in.Kernel.Restore(r)
}

// SaveSetAttrs follows a local change of times or size that comes without data.
func (in *Inode) SaveSetAttrs() {
	in.attrsSet = true
	in.Save()
}

// ObjectsShowSize reports whether a rank would find the size of what is stored in the file's objects.
// It would not after such a change or a lost write, and a call in progress may be punching a hole.
func (in *Inode) ObjectsShowSize() bool {
	return !in.attrsSet && in.Errors.Seq() == 0 && in.Use.Writes() == 0
}

// LockMirror is where a successor finds the inode's file locks.
func (in *Inode) LockMirror() heldlocks.Mirror {
	if state := in.table.Env.State; state != nil {
		return heldlocks.Mirror{Table: &state.Locks, Ino: in.Ino}
	}
	return heldlocks.Mirror{}
}
