package client

import (
	"syscall"

	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// restoreInodes leaves each inode as an eviction would: without caps, and with attributes that are
// only the last ones known.
func (r *Resumption) restoreInodes() {
	c := r.c
	for _, saved := range r.state.Inodes.All() {
		failed := saved.Unsynced || saved.Errors > 0 && !saved.ErrorReported
		if saved.Lookups == 0 && !failed && saved.Ino != r.state.Root {
			r.state.Inodes.Remove(saved)
			continue
		}
		in := c.inodeFor(saved.Ino)
		in.saved.record, in.parent, in.nlookup = saved, saved.Parent, saved.Lookups
		in.attr = wire.Attr{Size: saved.Size, Mode: saved.Mode, UID: saved.UID, GID: saved.GID, Nlink: saved.Nlink}
		in.quota.realm = saved.Realm
		in.kernelAuth.change(true) // it is not saved
		// Striping comes with the caps, without which no object is addressed.
		in.layout, in.tseq = wire.PlainLayout(saved.Pool, saved.ObjectSize), saved.TruncSeq
		in.errSeq, in.errTold, in.errWhat, in.lostGen = saved.Errors, saved.ErrorReported, ErrLost, saved.LocksLost
		if saved.Errno != 0 {
			in.errWhat = syscall.Errno(saved.Errno)
		}
		in.known, in.pages, in.oldPages = saved.Cached || saved.Mapped, saved.Cached, saved.Cached
		in.most, in.behind, in.cap.surrendered = saved.Size, true, true
		c.gen = max(c.gen, in.lostGen)
	}
	c.root = c.inodeFor(r.state.Root)
	c.root.refs++
}

// Files reopens the predecessor's files and returns them by handle. The client must have its
// Notifier.
func (r *Resumption) Files() map[uint64]*File {
	c := r.c
	c.mu.Lock()
	defer c.mu.Unlock()
	files := map[uint64]*File{}
	for _, saved := range r.state.Files.All() {
		in := c.inodeFor(saved.Ino)
		f := c.openFile(in, saved.Read, saved.Write, saved.Append)
		f.saved, f.gen, f.errSeen, f.Direct = saved, saved.Life, saved.ErrorsSeen, saved.Direct
		in.known, in.name, in.cap.surrendered = true, saved.Name.String(), in.isDir()
		in.kernelSize.unknown = true
		in.lastRd, in.lastWr = 0, 0 // it wants no caps before its next use
		if in.mapping != nil && in.saved.record.Mapped {
			in.mapping.fills = 1
		}
		files[saved.Handle] = f
	}
	return files
}

// lacksBases reports whether the kernel may write back pages whose bases the predecessor had.
func (r *Resumption) lacksBases(in *Inode) bool {
	return in.mapping.mayBeDirty() && (!r.state.Clean || !in.saved.record.HasBases)
}

// restoreMappings lets pages without a base be written back whole if the rank has kept other hosts
// out of the file all along. Otherwise their write-back fails. The rank does not recover the size
// of such a file, so the sizes that it may not know are returned.
func (r *Resumption) restoreMappings() map[*Inode]uint64 {
	c, unflushed := r.c, map[*Inode]uint64{}
	for _, p := range r.state.Pages.All() {
		if in := c.inodes[p.Ino]; r.state.Clean && in != nil && in.mapping != nil {
			in.mapping.bases.Read(p.Off, len(p.Data), p.Data[:], 0, 0)
		}
	}
	for _, ino := range r.open {
		if in := c.inodes[ino]; r.lacksBases(in) {
			in.mapping.baseless = in.mapping.fills
		}
	}
	for _, s := range c.sessions {
		if !r.of(s).known() {
			continue
		}
		for _, ino := range r.of(s).reply.Kept {
			in := c.inodes[ino]
			in.oldPages = in.mapping.bases.Clock() > 0 // only pages that came with bases can be stale
			if in.mapping.noteBaseless(); in.saved.record.Dirty {
				unflushed[in] = in.attr.Size
			}
		}
	}
	return unflushed
}

// reportLosses makes fsync and close fail where changes died with the predecessor. If the session
// is lost too, so may be any change that the rank had not made durable.
func (r *Resumption) reportLosses(evicted bool) {
	for _, in := range r.c.inodes {
		saved := in.saved.record
		if saved != nil && (saved.Unsynced || evicted && (saved.Dirty || in.isDir() && in.refs > 0 && !r.state.Clean)) {
			in.lose(ErrLost)
		}
		if saved != nil && saved.Unsynced {
			r.c.losses.add(Loss{Path: r.c.pathHint(in), What: lostData, file: in}, errCrashed)
			r.c.log.Error().Stringer("ino", in.ino).Str("file", r.c.pathHint(in)).
				Msg("unsynced changes died with the previous mount process: fsync and close report EIO")
		}
	}
}

// restoreLocks returns the unlocks that have to be sent again.
func (r *Resumption) restoreLocks() (unlocks []*mountstate.Lock) {
	for _, l := range r.state.Locks.All() {
		if l.Type == wire.LockUnlock {
			unlocks = append(unlocks, l)
			continue
		}
		in := r.c.inodeFor(l.Ino)
		in.locks.Restore(in.lockMirror(), l)
	}
	return unlocks
}

// EntryOf returns the entry of an inode that a request of the previous process made or linked.
func (c *Client) EntryOf(k *Caller, ino wire.Ino) (Entry, error) {
	c.mu.Lock()
	defer c.unlockFlush()
	in := c.inodeFor(ino)
	c.ref(in)
	defer c.unref(in)
	if err := c.fetch(k, in, statMask); err != nil {
		return Entry{}, err
	}
	return c.entry(k, in)
}

// OpenCreated opens the file of such an entry. Its creator needs no permission.
func (c *Client) OpenCreated(ino wire.Ino, flags uint32) *File {
	c.mu.Lock()
	defer c.unlockFlush()
	rd, wr, app := modes(flags)
	return c.openFile(c.inodeFor(ino), rd, wr, app)
}
