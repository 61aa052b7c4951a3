package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Files whose rank is to stop (docs/internals/ranks.md). A file with several names, or whose name is another rank's, is at home
// in a links directory, which goes nowhere with a directory of the tree. So it is handed over by itself, as a
// directory is (export.go), to the rank that has its first name. Its names stay as they are: what they say of whose it
// is may be old, and who follows them is sent on by the index.

// ---- the rank that has it -----------------------------------------------------------------------

const filesAtOnce = 64

// evacuateFiles hands over the files of a rank that has no directory of the tree any more.
func (r *Rank) evacuateFiles() {
	for i := range wire.SystemShards {
		in := r.cache.Inode(wire.LinksDir(r.cfg.Rank, i))
		if in == nil || !r.cache.DirOf(in).Complete() {
			continue // retire reads it
		}
		for _, dn := range in.Dir().Sorted() {
			if r.evac.busy >= filesAtOnce {
				return
			}
			if dn.Kind() == record.Primary && dn.Type() != record.ModeDir && r.exports[dn.Ino()] == nil && !r.evac.seeks[dn.Ino()] {
				r.evacuateFile(dn.Ino())
			}
		}
	}
}

// evacuateFile finds the rank with the first name of a file, and hands it over to that.
func (r *Rank) evacuateFile(ino wire.Ino) {
	ev := &r.evac
	ev.busy++
	ev.seeks[ino] = true
	found := func(to wire.Rank) {
		if ev.busy = max(0, ev.busy-1); !ev.seeks[ino] {
			return // there are to be more ranks again
		}
		if to == r.cfg.Rank || to == wire.NoRank || !r.env.InService(to) {
			to = 0
		}
		r.sendTo(ino, "file "+ino.String(), to)
	}
	r.locator.Open(ino, func(in *cache.Inode) {
		if in == nil || len(in.Rec.Backs) == 0 {
			found(0)
			return
		}
		r.locator.Locate(in.Rec.Backs[0].Dir, func(p subtree.Place) {
			if p.Inode != nil {
				p.Rank = r.cfg.Rank
			}
			found(p.Rank)
		})
	})
}

// ---- the rank that takes it ---------------------------------------------------------------------

// installFile is the end of the import of a file.
func (r *Rank) installFile(t *subtree.Row, dn *cache.Dentry, in *cache.Inode) {
	in.Rec.DropRstat() // its first name is asked to count it anew
	in.Rec.JournalWhole()
	r.cache.Bind(dn, record.Primary, in)
	r.stats.Count(dn, +1)
	r.awaitGuests()
	r.stats.MarkDirty(in)
	ent := r.updates.Begin()
	ent.AddDentry(dn)
	r.subtrees.Journal(&ent.Update, record.Subtree{Ino: t.Ino})
	pos := r.updates.Submit(ent)
	r.cache.WhenIndexed(dn, func() { r.peers.Send(t.Rank, pos, &wire.ImportEnded{Ino: t.Ino, Attempt: t.Attempt}) })
	r.cache.Touch(in)
	if r.env.State == stateActive {
		r.locks.Import(t.Ino, t.Attempt)
	}
	t.Wake()
}

// ---- names that say what was --------------------------------------------------------------------

// leadsFar reports whether dn is a name of file ino, which is another rank's.
func leadsFar(dn *cache.Dentry, ino wire.Ino) bool {
	return dn.Kind() == record.Remote && !dn.IsForeignDir() && dn.Ino() == ino && dn.Inode() == nil
}
