package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// A directory has come to a rank that has parts of it (bounds.go): each takes its place in there. One that has grown and was
// divided where it was gives its place to its own fragments, as these have none themselves.

const whyMoved = "names are on their way between the fragments of the directory"

// whenMoved makes q wait until no names are on their way between fragments of d.
func (r *Rank) whenMoved(q *request, d *cache.Dir) errno {
	if wait := r.frags.Resume(d); wait != nil { // a life before has left it
		return r.parkFor(q, wait)
	}
	r.frags.AfterMove(d, r.waker(q))
	return r.parkFree(q, whyMoved)
}

// resting is the dir of a part, all names in the cache, when none of them is on its way, between fragments or ranks. q waits for that.
func (r *Rank) resting(q *request, in *cache.Inode) (*cache.Dir, errno) {
	d, e := r.complete(q, in)
	if e != ok {
		return nil, e
	}
	if d.Header.From != 0 {
		return nil, r.whenMoved(q, d)
	}
	for _, m := range r.subtrees.NamedIn(in) {
		if m.State != record.Exported {
			return nil, r.undecided(q, m)
		}
	}
	return d, ok
}

func (r *Rank) planUnitePart(q *request, t *subtree.Row, in, up *cache.Inode) errno {
	d, e := r.complete(q, up)
	if e != ok {
		return e
	}
	part, e := r.resting(q, in)
	if e != ok {
		return e
	}
	var bare []*cache.Dentry
	for _, f := range part.Frags() {
		if f.Inode() == nil {
			bare = append(bare, f)
		} else if e := r.header(q, f.Inode()); e != ok {
			return e
		}
	}
	if len(bare) > 0 {
		r.cache.LoadInodes(bare, r.waker(q))
		return r.parkFree(q, "inodes are being read")
	}
	q.in, q.dn = in, q.pinDentry(r.cache.Dentry(d, t.Name))
	q.set.Owner.Client = nobody
	q.lockAll(in) // who changes names here does so under the part's locks, and must not be about to when these are the directory's
	q.set.X(&q.dn.Lock[0])
	q.set.X(&q.pinDentry(in.Primary()).Lock[0])
	return ok
}

// linesFollow notes that the names of a part from a cookie on have gone to another directory, in the lines of what these lead to.
func (r *Rank) linesFollow(ent *entry, part *cache.Inode, from uint64, to *cache.Inode) {
	for _, m := range r.subtrees.NamedIn(part) {
		if cache.Cookie(m.Name) < from {
			continue
		}
		line := m.Subtree
		line.Parent = to.Ino()
		r.subtrees.Journal(&ent.Update, line).Acknowledged = m.Acknowledged
		m.Wake()
	}
}

// unitePart puts a part into its directory.
func (r *Rank) unitePart(dn *cache.Dentry, in *cache.Inode) {
	d, part, nest := dn.Dir(), in.Dir(), dn.ForeignRstat()
	ent := r.updates.Begin()
	r.leaveHome(ent, in)
	r.cache.Unbind(dn)
	partReturns(d, part, nest)
	in.Rec.DropRstat()
	in.Rec.Backs = nil
	if len(part.Frags()) == 0 {
		r.cache.Bind(dn, record.Primary, in)
	} else {
		r.replacePart(ent, d, in)
	}
	r.linesFollow(ent, in, 0, d.Inode())
	r.comeHome(ent, in)
	in.RstatDirty = false // its directory does
	r.owes(d.Inode())
	ent.AddDentry(dn)
	ent.AddHeader(in.Dir())
	r.updates.Submit(ent)
	r.noteStray(in)
	r.frags.ConsiderAll(d)
}

// replacePart gives the fragments of a part to its directory, and the part, which has nothing any more, to the strays.
func (r *Rank) replacePart(ent *entry, d *cache.Dir, in *cache.Inode) {
	part := in.Dir()
	for _, f := range slices.Clone(part.Frags()) {
		at := f.Inode()
		r.cache.Unbind(f)
		ent.AddDentry(f)
		to := r.cache.Dentry(d, f.Name())
		r.cache.Bind(to, record.Primary, at)
		at.Dir().Header.Of = d.Inode().Ino()
		ent.AddDentry(to)
		ent.AddHeader(at.Dir())
	}
	d.Header.Frags = uint32(len(d.Frags()))
	h := &part.Header
	h.Frags, h.Entries, h.Subdirs, h.Rstat = 0, 0, 0, record.Rstat{RCtime: h.RCtime}
	in.Rec.Nlink = 0
	in.Rec.Ctime = wire.MaxTime(in.Rec.Ctime, r.env.Wall)
	r.moveIn(ent, in, r.cache.StrayDir(in.Ino()))
}
