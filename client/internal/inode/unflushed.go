package inode

import (
	"github.com/capstan-fs/capstan/client/internal/author"
	"github.com/capstan-fs/capstan/client/internal/extent"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/wire"
)

// saveUnflushed records whether the process has changes that no rank could recover, and what a successor needs
// to restore them. It cannot restore a truncation that was answered early, or what a reclaim has taken.
func (in *Inode) saveUnflushed(state *mountstate.State) {
	changed := in.Buffer != nil || in.Inline.Sending() || in.attrsSet
	beyondRepair := in.Changes.PromisedTruncate() || in.Stranded
	if !changed || beyondRepair || !state.KeepsMessages() {
		in.Saved.Unsynced = changed || beyondRepair
		in.dropUnflushed(state)
		return
	}
	a := &in.Attr
	attrs := mountstate.Unflushed{Ino: in.Ino, Atime: a.Atime, Mtime: a.Mtime, Ctime: a.Ctime, TimeSeq: in.TimeSeq,
		Set: in.Dirty.Mask(), Unsent: in.Dirty.Unsent(), Sparse: a.Sparse}
	if in.unflushed == nil {
		in.unflushed = state.Unflushed.Add(attrs)
	} else {
		*in.unflushed = attrs
	}
	in.Saved.Unsynced = true
}

func (in *Inode) dropUnflushed(state *mountstate.State) {
	state.Unflushed.Remove(in.unflushed)
	in.unflushed = nil
}

// InheritUnflushed follows Restore. The next Save removes the record, unless RestoreUnflushed precedes it.
func (in *Inode) InheritUnflushed(saved *mountstate.Unflushed) { in.unflushed = saved }

// InheritLayout replaces the plain layout that Restore has assumed, before the caps bring it.
func (in *Inode) InheritLayout(grant *wire.InodeStat) { in.Layout = grant.FileLayout() }

// RestoreUnflushed makes the size and times dirty that a crashed process had not flushed. Which bytes each of the
// writers has written is not known, so a later reclaim restores either all of them or none.
func (in *Inode) RestoreUnflushed(writers []author.Author) {
	a, saved := &in.Attr, *in.unflushed
	a.Atime, a.Mtime, a.Ctime, a.Sparse = saved.Atime, saved.Mtime, saved.Ctime, saved.Sparse
	in.TimeSeq = saved.TimeSeq
	in.writes = &author.Writes{}
	for _, by := range writers {
		run := author.Run{By: by, At: in.table.Env.NextOrder(), Range: extent.Between(0, a.Size), Size: a.Size, Attrs: true}
		in.writes.Add(run, in.TruncSeq, false)
		in.writers.Note(in.writerMirror(), by, run.At, false)
	}
	in.Dirty.DataLaunched()
	in.attrsSet = true
	in.MarkDirty(saved.Set | wire.SetSize)
}
