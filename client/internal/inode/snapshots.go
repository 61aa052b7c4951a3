package inode

import (
	"github.com/capstan-fs/capstan/client/internal/capstate"
	"github.com/capstan-fs/capstan/client/internal/inlinestate"
	"github.com/capstan-fs/capstan/client/internal/snapio"
	"github.com/capstan-fs/capstan/wire"
)

// SetKeep says which snapshots the writes to a file must keep, or those to a directory's new files.
func (in *Inode) SetKeep(keep *wire.Keep) {
	if keep != in.Keep && !in.IsDir() {
		in.table.Snapshots.SetKeep(in.Ino, keep)
	}
	in.Keep = keep
}

// InSnapshot reports whether Immutable has made the inode.
func (in *Inode) InSnapshot() bool { return snapio.InSnapshot(in.Ino) }

// Immutable returns an inode of a snapshot, for one open file. It is not in the table, and no rank knows it.
func (t *Table) Immutable(ino wire.Ino) *Inode {
	in := t.newInode(ino)
	in.Cap = capstate.ForSnapshot()
	in.Use.Open(capstate.Opens{Read: 1})
	return in
}

// Describe gives such an inode the attributes, layout and inline data that it has in its snapshot.
// version identifies its content for the disk cache, or is 0.
func (in *Inode) Describe(st *wire.InodeStat, version uint64) {
	in.Version = version
	in.Attr, in.Layout = st.Attr, st.FileLayout()
	in.Inline = inlinestate.ForSnapshot(st.InlineData)
}

// TimedEntry is an entry whose name may be trusted for as long as its attributes.
func TimedEntry(a Attr, now int64) Entry { return Entry{Ino: a.Ino, Attr: a, TTL: a.TTL, at: now} }
