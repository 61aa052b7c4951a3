package cut

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// freeze is a rank's state of one cut. It implements cover.Freeze.
type freeze struct {
	*Participant
	first    wire.Snapshot
	ids      map[wire.Ino]wire.SnapID // the newest of each root
	ranks    []wire.Rank
	budgetNs int64
	began    int64
	isnap    Lock

	frozenAt int64       // when isnap left sync; 0: it has not
	sealed   bool        // only the cut itself flushes covered dirfrags
	flushing bool        // it is doing so
	linksAt  journal.Pos // links directories must be stored up to here
	worked   bool        // something has changed since the round began

	refusals map[wire.Ino]string
	spoiled  map[wire.Ino]string       // why a root would not show one instant
	roots    map[wire.Ino]*cache.Inode // those of this rank
	pinned   []*cache.Inode
	denied   map[wire.Ino]bool // files whose caps must be issued again after the thaw
	after    waits.List
}

// marks lists the snapshots of the cut that will contain in.
func (f *freeze) marks(in *cache.Inode) (list []record.Mark) {
	switch {
	case in != nil && (in.IsSystem() || in.IsStray()):
	case in == nil || in.IsStub() || in.Primary() == nil || !in.IsDir() && in.Rec.Nlink > record.InlineBacks:
		return f.above(replica.Dir{}, false)
	case in.InLinksDir():
		for _, link := range in.Rec.Backs {
			list = append(list, f.above(f.Ancestors.Find(link.Dir))...)
		}
	default:
		return f.above(replica.LocalDir(in), true)
	}
	return list
}

// above lists those of d and its ancestors on all ranks, or any if one of them is unknown.
func (f *freeze) above(d replica.Dir, known bool) (list []record.Mark) {
	walk := f.Subtrees.Walk()
	// What is known of several ranks is of different moments, and may form a cycle.
	for steps := f.Cache.Len() + f.Ancestors.Len(); known && steps >= 0; steps-- {
		if d = d.Visit(&walk); d.Ino() == 0 {
			return list
		}
		if id := f.ids[d.Ino()]; id != 0 {
			list = append(list, record.Mark{Root: d.Ino(), ID: id})
		}
		d, known = f.Ancestors.Parent(d)
	}
	if len(f.ids) == 1 {
		return []record.Mark{{Root: f.first.Root, ID: f.ids[f.first.Root]}}
	}
	return []record.Mark{{ID: f.Cover.Table.Last}}
}

func (f *freeze) covers(in *cache.Inode) bool { return len(f.marks(in)) > 0 }

// undelegable reports whether a delegation of dir would let its holder change a covered inode.
func (f *freeze) undelegable(dir *cache.Inode) bool {
	for ino := range f.ids {
		if root := f.Cache.Inode(ino); root != nil && root.Parent() == dir {
			return true
		}
	}
	return f.covers(dir)
}

// Forbidden takes the buffers at first, so that little is left to write during the freeze. A client
// that may have a mapping loses all file caps, so it writes its pages back and gets no others. That
// may take long, so one that is known to store to a mapping loses them at first.
func (f *freeze) Forbidden(in *cache.Inode, rec *caps.Record) (b caps.Bits) {
	switch {
	case in.IsDir() && in.Caps.LonerOf() == rec.Client && f.undelegable(in):
		return caps.FileExcl
	case !in.IsReg() || !cache.MayWrite(rec) && rec.Wanted&caps.AnyWrite == 0 || !f.covers(in):
		return 0
	case f.isnap.open() && !rec.Stale && !rec.Stores || f.Bugs.WritersGoOn:
		b = caps.FileBuffer
	case rec.Mapped:
		b = caps.FileMask
	default:
		b = caps.AnyWrite
	}
	f.denied[in.Ino()] = true
	return b
}

// Undrained fails this attempt of the snapshots that contain the file.
func (f *freeze) Undrained(in *cache.Inode, mount string) {
	for _, m := range f.marks(in) {
		f.spoiled[m.Root] = fmt.Sprintf("the mount %s could not write back its pages of %q", mount, f.Ancestors.Path(in))
	}
}

// Abandoned fails the snapshots that contain in. They could lack what was closed before them.
func (f *freeze) Abandoned(in *cache.Inode, mount string) {
	for _, m := range f.marks(in) {
		f.refusals[m.Root] = fmt.Sprintf("the mount %s was evicted before it had stored its changes of %q", mount, f.Ancestors.Path(in))
	}
}

func (f *freeze) Closed(in *cache.Inode) *locker.Lock {
	if f.isnap.open() || !f.covers(in) {
		return nil
	}
	return f.isnap.lock()
}

// Unbinding notices a change that the rank makes by itself, such as a merge of fragments. The inode's
// marks lack the new snapshots, so the instant must come later.
func (f *freeze) Unbinding(dn *cache.Dentry) {
	if f.sealed && (f.covers(dn.Dir().Inode()) || dn.Inode() != nil && dn.Inode().Primary() != nil && f.covers(dn.Inode())) {
		f.worked, f.linksAt = true, f.Log.End()+1
	}
}

// holdsFlush keeps what has changed after the last round out of the snapshot.
func (f *freeze) holdsFlush(d *cache.Dir) bool {
	return f.sealed && !f.flushing && (d.Inode().Ino().IsLinksDir() || f.covers(d.Inode()))
}

// unstored reports whether the object of d lacks a change that the snapshots need.
func (f *freeze) unstored(d *cache.Dir) bool {
	if !d.Dirty() || !d.Inode().Ino().IsLinksDir() {
		return d.Dirty() && f.covers(d.Inode())
	}
	return d.DirtySince() < f.linksAt || slices.ContainsFunc(d.DirtyDentries(), func(dn *cache.Dentry) bool {
		return dn.Inode() != nil && f.covers(dn.Inode())
	})
}
