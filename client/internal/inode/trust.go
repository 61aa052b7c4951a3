package inode

import (
	"syscall"
	"time"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/dentry"
	"github.com/capstan-fs/capstan/client/internal/op"
	"github.com/capstan-fs/capstan/client/internal/session"
	"github.com/capstan-fs/capstan/client/internal/timeouts"
	"github.com/capstan-fs/capstan/wire"
)

// This file is the one place that says whether the cache may answer.

// StatMask is what a stat shows.
const StatMask = wire.MaskAuth | wire.MaskLink | wire.MaskFile

// Usable reports whether the inode's caps may be used now.
func (in *Inode) Usable() bool { return in.At.Usable() }

// Holds reports whether all of these bits are issued and usable.
func (in *Inode) Holds(bits caps.Bits) bool { return in.Cap.Issued().Has(bits) && in.Usable() }

// Knows reports whether groups of attributes are current: each has its cap issued, and its value
// came with that cap or later.
func (in *Inode) Knows(mask wire.AttrMask) bool {
	if mask&wire.MaskLink != 0 && in.IsDir() {
		mask |= wire.MaskFile // a directory's link count depends on its entries
	}
	return mask&wire.MaskAll&^(in.fresh&capstate.Guarded(in.Cap.Issued())) == 0 && in.Usable()
}

// Shows is Knows for a stat, which must not miss a change of this client that others may see.
func (in *Inode) Shows(mask wire.AttrMask) bool { return in.Knows(mask) && !in.HasOwnChanges() }

// IsFresh reports whether the values of groups came with their present caps or later.
func (in *Inode) IsFresh(groups wire.AttrMask) bool { return in.fresh&groups == groups }

// MarkFresh records that the cached values of groups are true, and stay so while their caps are issued.
func (in *Inode) MarkFresh(groups wire.AttrMask) { in.fresh |= groups }

// MarkStale makes groups unknown until a message brings them again, whatever caps are issued.
func (in *Inode) MarkStale(groups wire.AttrMask) { in.fresh &^= groups }

// ContentVersion identifies the data of a file while nobody can change it, and is 0 otherwise.
func (in *Inode) ContentVersion() uint64 {
	if in.InSnapshot() {
		return in.Version
	}
	if !in.Holds(caps.FileShared|caps.FileCache|caps.FileRd) || !in.Knows(wire.MaskFile) || in.Use.Opens().Write > 0 || in.Unflushed() {
		return 0
	}
	return in.Version
}

// HeldStill reports whether a stat may show the cached attributes, although no cap covers them.
func (in *Inode) HeldStill() bool {
	return in.StatAhead.Holds(in.At, in.table.Env.Now) && in.Usable() && !in.Used()
}

// Borrowed reports whether the cap came from a read replica, and its rank has no record of it yet.
func (in *Inode) Borrowed() bool { return in.At.Lent(in.Cap.ID()) }

// HasFs reports whether Fs is issued.
func (in *Inode) HasFs() bool { return in.Cap.Issued().Has(caps.FileShared) }

// Believes returns what a name leads to if Fs or a lease covers it, even if the session has lapsed.
// Inode 0 is a known absence.
func (in *Inode) Believes(name string) (ino wire.Ino, known bool) {
	if in.Dir == nil {
		return 0, false
	}
	return in.Dir.Names.Lookup(name, in.HasFs(), in.table.Env.Now())
}

// Entry is Believes for an answer.
func (in *Inode) Entry(name string) (ino wire.Ino, known bool) {
	if !in.Usable() || in.MayHaveChanged(name) {
		return 0, false
	}
	return in.Believes(name)
}

// Listing returns all entries, or nil if the rank must be asked.
func (in *Inode) Listing() []wire.DirEntry {
	if in.Dir == nil || !in.Holds(caps.FileShared) || in.HasOwnChanges() {
		return nil
	}
	return in.Dir.Names.Listing()
}

// Relist brings the cached listing up to date with this client's own changes, if it can.
func (in *Inode) Relist(o *op.Op) {
	if in.Dir == nil || !in.Holds(caps.FileShared) {
		return
	}
	types := map[wire.Ino]uint32{}
	for _, ino := range in.Dir.Names.Edited() {
		in.table.Visit(o, ino, func(child *Inode) { types[ino] = child.Attr.Mode & syscall.S_IFMT })
	}
	if in.Holds(caps.FileShared) { // a visit may have unlocked
		in.Dir.Names.Relist(types)
	}
}

// Age identifies what is known of a directory's names.
func (in *Inode) Age() dentry.Age { return in.AsDir().Names.Age(in.HasFs()) }

// BlockCount returns st_blocks of a sparse file if it is known exactly.
func (in *Inode) BlockCount() (blocks uint64, exact bool) {
	n, exact := in.Blocks.Bytes()
	return n / 512, exact && in.Knows(wire.MaskFile) && !in.MayHaveDirtyHoles()
}

// attrTimeout gives the kernel a timeout for attributes if all their caps are held (B6) and it has no
// older pages. An invalidation must find the inode: the kernel has named it in a request, or learns
// of it from a reply that the invalidation will wait for.
func (in *Inode) attrTimeout() time.Duration {
	k := &in.Kernel
	if !k.Findable() || k.OldPages() || !in.Shows(wire.MaskAll) || in.Cap.Revoking() || in.Guarded() || in.HasLostLocks() {
		return 0
	}
	if in.Dir != nil && in.Dir.Timeouts.Leaving(timeouts.Any) {
		return 0 // the revalidation of its names begins with a GETATTR (N8)
	}
	now := in.table.Env.Now()
	t := max(in.At.KernelTimeout(now), 0)
	if t > 0 {
		k.TrustAttrs(now + t)
	}
	return time.Duration(t)
}

// PublishFs follows a change of the caps, for Alone and OwnerHint.
func (in *Inode) PublishFs() {
	in.holdsFs.Store((in.Cap.Issued() & in.Cap.Pending()).Has(caps.FileShared))
	in.owner.Store(in.At)
}

// OwnerHint is At as of the last change of the caps, or nil. It needs no lock.
func (in *Inode) OwnerHint() *session.Session { return in.owner.Load() }

// Alone reports whether other clients hardly work in the inode's directory. It is a hint.
func (in *Inode) Alone() bool {
	dir := in.Parent()
	return dir != nil && dir.holdsFs.Load()
}
