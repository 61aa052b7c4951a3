package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// A directory has come to a rank that has parts of it (bounds.go): each takes its place in there. One that has grown and was
// divided where it was gives its place to its own fragments, as these have none themselves.

// resting is the dir of a part, all names in the cache, when none of them is on its way, between fragments or ranks. q waits for that.
func (r *Rank) resting(q *request.Request, in *cache.Inode) (*cache.Dir, errno.Code) {
	d, e := q.Fetch(in)
	if e != ok {
		return nil, e
	}
	if d.Header.From != 0 {
		return nil, q.AwaitSplit(d)
	}
	for _, m := range r.subtrees.NamedIn(in) {
		if m.State != record.Exported {
			return nil, q.AwaitImport(m)
		}
	}
	return d, ok
}

func (r *Rank) planUnitePart(q *request.Request, t *subtree.Row, in, up *cache.Inode) errno.Code {
	d, e := q.Fetch(up)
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
		} else if e := q.FetchHeader(f.Inode()); e != ok {
			return e
		}
	}
	if len(bare) > 0 {
		r.cache.LoadInodes(bare, q.Waker())
		return q.Park("inodes are being read")
	}
	q.In, q.Dn = in, q.PinDentry(r.cache.Dentry(d, t.Name))
	q.Disown()
	q.XLockAll(in) // who changes names here does so under the part's locks, and must not be about to when these are the directory's
	q.Locks.X(&q.Dn.Lock[0])
	q.Locks.X(&q.PinDentry(in.Primary()).Lock[0])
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
	r.names.RemovePrimary(ent, in)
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
	r.stats.MarkDirty(d.Inode())
	ent.AddDentry(dn)
	ent.AddHeader(in.Dir())
	r.updates.Submit(ent)
	r.strays.Consider(in)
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
	r.names.AddPrimary(ent, in, r.cache.StrayDir(in.Ino()))
}
