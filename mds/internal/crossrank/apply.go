package crossrank

import (
	"cmp"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// apply changes the cache. Names move and inodes stay: one whose name goes to another rank moves to
// a links directory, and a directory becomes a subtree as if it had been imported. dirPath is the
// directory of the new name, for display.
func (p *part) apply(ent *update.Entry, dirPath string) {
	changed := slices.DeleteFunc(slices.Clone(p.names), func(n nameChange) bool { return !n.changes() })
	for _, n := range changed {
		if !n.dn.IsNull() {
			p.Unbind(ent, n.dn)
		}
	}
	for _, x := range p.inodes {
		p.placeInode(ent, &x, dirPath)
	}
	for _, n := range changed {
		if n.Now.Ino != 0 {
			p.relink(ent, n.dn, n.Now)
		}
		if !n.dn.IsFrag() {
			p.TouchDirAt(n.dn.Dir(), p.timeOf(n.dn.Dir()))
		}
	}
	for _, n := range changed {
		stays := slices.ContainsFunc(p.names, func(other nameChange) bool { return other.Now.Ino == n.Was.Ino })
		if n.Was.Type == record.ModeDir && n.Was.At != p.Env.Rank && !stays {
			p.exported(ent, n.dn, n.Was, false) // the row redirects requests until the index does
		}
	}
	p.noteEvents(ent, changed)
}

// noteEvents follows the change.
func (p *part) noteEvents(ent *update.Entry, changed []nameChange) {
	arrives, departs := wire.ChangeCreated, wire.ChangeRemoved
	if p.prepare.Op == wire.OpRename {
		arrives, departs = wire.ChangeMovedTo, wire.ChangeMovedFrom
	}
	ent.Author = p.prepare.Client
	for _, n := range changed {
		switch {
		case isFrag(n.Name):
			return
		case n.Now.Ino != 0:
			ent.NoteName(arrives, n.dn)
		default:
			ent.Events = append(ent.Events, update.Event{Kinds: departs, Dentry: n.dn, Ino: n.Was.Ino, Type: n.Was.Type})
		}
	}
	for _, x := range p.inodes {
		if x.Got.None() || x.Lost.None() {
			ent.NoteLinks(x.in)
		} else {
			ent.NoteMoved(x.in)
		}
	}
}

// timeOf returns the mtime that d gets. A participant may commit after the caller has returned, so it
// takes the time of the prepare, unless d has changed since.
func (p *part) timeOf(d *cache.Dir) wire.Time {
	for at := d; at != nil; at = at.FragOf() {
		if p.prepare.Now.Before(at.Header.Ctime) {
			return p.Env.Wall
		}
	}
	return p.prepare.Now
}

// exported writes the subtree row of a foreign directory that dn links to, or no longer does.
func (p *part) exported(ent *update.Entry, dn *cache.Dentry, dir wire.Lead, linked bool) {
	p.Subtrees.Replace(&ent.Update, record.Subtree{Ino: dir.Ino, State: record.Exported, Rank: dir.At,
		Attempt: p.prepare.ID, Named: linked, Parent: dn.Parent().Ino(), Name: dn.Name(),
		Path: joinPath(p.Replicas.Ancestors.Path(dn.Parent()), dn.Name())})
}

func joinPath(dir, name string) string { return strings.TrimSuffix(dir, "/") + "/" + name }

// relink gives a null dentry its new target.
func (p *part) relink(ent *update.Entry, dn *cache.Dentry, to wire.Lead) {
	switch i := slices.IndexFunc(p.inodes, func(x inodeChange) bool { return x.Ino == to.Ino }); {
	case i >= 0 && p.inodes[i].in.Primary() == nil:
		p.Cache.Bind(dn, record.Primary, p.inodes[i].in)
	case i >= 0:
		p.Cache.Bind(dn, record.Remote, p.inodes[i].in)
	case to.Type == record.ModeDir: // its rank will report its statistics
		p.exported(ent, dn, to, true)
		p.Cache.BindRemote(dn, &record.Dentry{Ino: to.Ino, Type: to.Type, Nest: &record.Rstat{}})
	default:
		p.Cache.BindRemote(dn, &record.Dentry{Ino: to.Ino, Type: to.Type, At: int32(to.At) + 1})
	}
	if dn.IsFrag() {
		dn.Dir().Header.Frags = uint32(len(dn.Dir().Frags()))
	}
	p.Stats.Count(dn, +1)
	ent.AddDentry(dn)
}

// placeInode moves an inode to a stray or links directory, or leaves it without a primary dentry if
// relink is about to give it one.
func (p *part) placeInode(ent *update.Entry, x *inodeChange, dirPath string) {
	in, rec := x.in, &x.in.Rec
	if in.InLinksDir() && !x.Lost.None() {
		p.Requests.Caps.Cover.Stamp(in)
	}
	namespace.Touch(in, p.prepare.Now)
	if fence := p.prepare.Fence; fence != 0 {
		rec.ChangedAt(fence - 1)
	} else {
		rec.ChangedAt(p.Requests.Caps.Store.Barrier())
	}
	if x.Got.None() {
		rec.Nlink--
	} else if p.Hooks.GainsLink(&x.InodeChange) {
		rec.Nlink++
	}
	local := !x.Got.None() && x.Got.At == p.Env.Rank
	switch {
	case rec.Nlink == 0:
		p.Unlinked(in, nil)
		p.AddPrimary(ent, in, p.Cache.StrayDir(x.Ino))
		rec.Backs = nil
		if !in.IsDir() {
			p.dropCharge(in)
		}
		p.Migrator.Rejoined(ent, in)
	case in.IsDir():
		if local {
			p.RemovePrimary(ent, in)
			rec.Backs = nil
			p.Migrator.Rejoined(ent, in)
		} else {
			p.makeSubtree(ent, in, x.Got, dirPath)
		}
		p.Stats.MarkDirty(in)
		ent.AddHeader(in.Dir()) // so that a replay finds it dirty
	case in.Primary() != nil || !local:
		p.relinkFile(ent, x)
	}
}

// makeSubtree roots a subtree at a directory whose new name is another rank's.
func (p *part) makeSubtree(ent *update.Entry, in *cache.Inode, name wire.NameAt, dirPath string) {
	if in.Dir().FragOf() != nil {
		p.Migrator.Detach(ent, in, name.Name)
	}
	if in.Primary() == nil {
		p.AddPrimary(ent, in, p.Cache.LinksDir(in.Ino()))
	}
	in.Rec.Backs = []record.Backpointer{backpointer(name)}
	p.Migrator.Rejoined(ent, in)
	p.Subtrees.Replace(&ent.Update, record.Subtree{Ino: in.Ino(), State: record.Imported, Rank: name.At,
		Attempt: p.prepare.ID, Parent: name.Dir, Name: name.Name, Path: joinPath(dirPath, name.Name)})
	in.Rec.SetRstat(record.Rstat{}) // the new name counts nothing yet
	ent.AddDentry(in.Primary())
}

// relinkFile changes the backpointers of a file, which it moves to its links directory if need be.
func (p *part) relinkFile(ent *update.Entry, x *inodeChange) {
	in, rec := x.in, &x.in.Rec
	if in.Primary() == nil || in.Container().Ino().IsStrayDir() {
		p.AddPrimary(ent, in, p.Cache.LinksDir(x.Ino))
	} else if !in.InLinksDir() {
		p.MakeRemote(ent, in)
	}
	charged := cmp.Or(rec.Backs...)
	switch {
	case x.Got.None():
		rec.RemoveBack(backpointer(x.Lost))
	case x.Lost.None():
		rec.AddBack(backpointer(x.Got))
	default:
		rec.ReplaceBack(backpointer(x.Lost), backpointer(x.Got))
	}
	if len(rec.Backs) == 0 || rec.Backs[0] != charged {
		p.dropCharge(in)
	}
	p.Stats.MarkDirty(in)
	ent.AddDentry(in.Primary())
}

// dropCharge notes that the link at which a file was counted is gone.
func (p *part) dropCharge(in *cache.Inode) {
	in.Rec.DropRstat()
	p.Stats.Forget(in.Ino())
}

// countCrossing reports a rename or link to the balancer. A removal is none, since it ends what it removes.
func (p *part) countCrossing(other wire.Rank) {
	if p.Crossed == nil || p.prepare.Op != wire.OpRename && p.prepare.Op != wire.OpLink {
		return
	}
	for _, n := range p.names {
		if n.changes() && !isFrag(n.Name) {
			p.Crossed(n.dn.Parent(), other)
			return
		}
	}
}

// submitted follows the part's journal entry.
func (p *part) submitted() {
	for _, x := range p.inodes {
		p.Strays.Consider(x.in)
		p.IndexSoon(x.in)
	}
	announce := func(dir wire.Ino, linked bool) { // its rank answers when the index leads there
		if row := p.Subtrees.Get(dir); row.Is(record.Exported) && row.Named == linked && row.Attempt == p.prepare.ID {
			p.Peers.Send(row.Rank, p.Log.End(), p.Subtrees.Outcome(row))
		}
	}
	for _, n := range p.names {
		announce(n.Was.Ino, false)
		announce(n.Now.Ino, true)
	}
}
