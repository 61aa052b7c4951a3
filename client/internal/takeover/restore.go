package takeover

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/client/internal/fileio"
	"github.com/capstan-fs/capstan/client/internal/heldlocks"
	"github.com/capstan-fs/capstan/client/internal/inode"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// restoreInodes leaves each inode as an eviction would: without caps, and with the last known attributes.
func (r *Resumption) restoreInodes() {
	for _, saved := range r.state.Inodes.All() {
		failed := saved.Unsynced || saved.Errors > 0 && !saved.ErrorReported
		if saved.Lookups == 0 && !failed && saved.Ino != r.state.LiveRoot() {
			r.state.Inodes.Remove(saved)
			continue
		}
		r.Inodes.Ensure(saved.Ino).Restore(saved)
		r.Sessions.Life = max(r.Sessions.Life, saved.LocksLost)
	}
	r.Inodes.Root = r.Inodes.Ensure(r.state.LiveRoot())
	r.Inodes.Root.Ref()
}

// Handles reopens the predecessor's files, and returns them by the kernel's number.
func (r *Resumption) Handles() map[uint64]*inode.Handle {
	defer r.Env.BeginExclusive(nil).End()
	handles := map[uint64]*inode.Handle{}
	for _, saved := range r.state.Files.All() {
		if snapio.InSnapshot(saved.Ino) {
			continue
		}
		in := r.Inodes.Ensure(saved.Ino)
		h := r.Files.NewHandle(in, fileio.Mode{Read: saved.Read, Write: saved.Write, Append: saved.Append})
		h.Restore(saved)
		in.Locate(in.Location().Parent, saved.Name.String())
		in.Kernel.RestoreOpen()
		in.Cap.Inherit(!in.IsDir())
		in.Use.Rest()
		handles[saved.Handle] = h
		if in.Mapping != nil && in.Saved.Mapped {
			in.Mapping.RestorePages()
		}
	}
	return handles
}

// lacksBases reports whether the kernel may write back pages whose bases the predecessor had.
func (r *Resumption) lacksBases(in *inode.Inode) bool {
	return in.Mapping.MayBeDirty() && (!r.state.Clean || !in.Saved.HasBases)
}

// restoreMappings lets pages without a base be written back whole if the rank has kept other hosts out
// of the file all along. Otherwise their write-back fails. The rank does not recover the size of such a
// file, so the sizes that it may not know are returned.
func (r *Resumption) restoreMappings() map[*inode.Inode]uint64 {
	for _, p := range r.state.Pages.All() {
		if in := r.Inodes.Get(p.Ino); r.state.Clean && in != nil && in.Mapping != nil {
			in.Mapping.Bases.Read(p.Off, len(p.Data), p.Data[:], 0, 0)
		}
	}
	for _, ino := range r.open {
		if in := r.Inodes.Get(ino); r.lacksBases(in) {
			in.Mapping.RestoreWithoutBases()
		}
	}
	sizes := map[*inode.Inode]uint64{}
	for _, s := range r.Sessions.All() {
		for _, grant := range r.keptBy(s) {
			in := r.Inodes.Get(grant.Ino)
			if !r.keepsPages(in, grant.Cap.Pending) {
				continue
			}
			in.Kernel.PagesKept(in.Mapping.Bases.Clock() > 0)
			in.Mapping.NoteBaseless()
			if in.Saved.Dirty && !in.Saved.Unsynced && grant.TruncSeq == in.TruncSeq {
				sizes[in] = in.Attr.Size
			}
		}
	}
	return sizes
}

// keepsPages reports whether the caps that a rank has kept let pages be written back whole. It keeps those of a
// file with unflushed changes even if other hosts write that file too.
func (r *Resumption) keepsPages(in *inode.Inode, kept caps.Bits) bool {
	if _, mapped := slices.BinarySearch(r.mapped, in.Ino); !mapped {
		return false
	}
	return !in.Saved.Unsynced || r.unflushed[in.Ino].survives() && kept.Has(caps.FileBuffer)
}

// restoreHolders leaves out the files that were closed under a version that knows no holders.
func (r *Resumption) restoreHolders() {
	r.Env.Holders.MirrorIn(r.state)
	for _, saved := range r.state.Holders.All() {
		if in := r.Inodes.Get(saved.Ino); in != nil && in.Used() {
			in.EnsureHolders().Restore(saved)
		} else {
			r.state.Holders.Remove(saved)
		}
	}
}

// restoreLocks returns the unlocks that have to be sent again.
func (r *Resumption) restoreLocks() (unlocks []*mountstate.Lock) {
	for _, l := range r.state.Locks.All() {
		if l.Type == wire.LockUnlock {
			unlocks = append(unlocks, l)
		} else {
			in := r.Inodes.Ensure(l.Ino)
			in.Holders.NoteLock(heldlocks.LockOf(l))
			in.Locks.Restore(in.LockMirror(), l)
		}
	}
	return unlocks
}
