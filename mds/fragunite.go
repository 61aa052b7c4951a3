package mds

import (
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// A directory has come to a rank that has parts of it (bounds.go): each takes its place in there. One that has grown and was
// divided where it was gives its place to its own fragments, as these have none themselves.

const whyMoved = "names are on their way between the fragments of the directory"

// whenMoved makes q wait until no names are on their way between fragments of d.
func (r *Rank) whenMoved(q *request, d *dir) errno {
	if wait := r.movesOn(d); wait != nil { // a life before has left it
		return r.parkFor(q, wait)
	}
	d.move.wakes = append(d.move.wakes, r.waker(q))
	return r.parkFree(q, whyMoved)
}

// resting is the dir of a part, all names in the cache, when none of them is on its way, between fragments or ranks. q waits for that.
func (r *Rank) resting(q *request, in *inode) (*dir, errno) {
	d, e := r.complete(q, in)
	if e != ok {
		return nil, e
	}
	if d.hdr.From != 0 {
		return nil, r.whenMoved(q, d)
	}
	for _, m := range r.namedIn(in) {
		if m.State != record.Exported {
			return nil, r.undecided(q, m)
		}
	}
	return d, ok
}

func (r *Rank) planUnitePart(q *request, t *move, in, up *inode) errno {
	d, e := r.complete(q, up)
	if e != ok {
		return e
	}
	part, e := r.resting(q, in)
	if e != ok {
		return e
	}
	var bare []*dentry
	for _, f := range part.frags {
		if f.in == nil {
			bare = append(bare, f)
		} else if e := r.header(q, f.in); e != ok {
			return e
		}
	}
	if len(bare) > 0 {
		r.loadBare(bare, r.waker(q))
		return r.parkFree(q, "inodes are being read")
	}
	q.in, q.dn = in, q.pinDentry(r.dentry(d, t.Name))
	q.set.Owner.Client = nobody
	q.lockAll(in) // who changes names here does so under the part's locks, and must not be about to when these are the directory's
	q.set.X(&q.dn.locks[0])
	q.set.X(&q.pinDentry(in.home).locks[0])
	return ok
}

// namedIn are the lines of directories whose names are in a part and that are not at home there.
func (r *Rank) namedIn(part *inode) (list []*move) {
	for _, m := range r.sortedMoves() {
		if m.Parent == part.ino() && (m.Named || r.apart(m)) {
			list = append(list, m)
		}
	}
	return list
}

// linesFollow notes that the names of a part from a cookie on have gone to another directory, in the lines of what these lead to.
func (r *Rank) linesFollow(ent *entry, part *inode, from uint64, to *inode) {
	for _, m := range r.namedIn(part) {
		if hashName(m.Name) < from {
			continue
		}
		line := m.Subtree
		line.Parent = to.ino()
		r.setMove(ent, line).settled = m.settled
		m.wake()
	}
}

// unitePart puts a part into its directory.
func (r *Rank) unitePart(dn *dentry, in *inode) {
	d, part, nest := dn.dir, in.dir, dn.farNest()
	ent := r.newEntry()
	r.leaveHome(ent, in)
	r.unbind(dn)
	d.partReturns(part, nest)
	in.rec.DropRstat()
	in.rec.Backs = nil
	if len(part.frags) == 0 {
		r.bind(dn, record.Primary, in)
	} else {
		r.replacePart(ent, d, in)
	}
	r.linesFollow(ent, in, 0, d.in)
	r.comeHome(ent, in)
	in.owes = false // its directory does
	r.owes(d.in)
	ent.dentry(dn)
	ent.header(in.dir)
	r.submit(ent)
	r.noteStray(in)
	r.weighAll(d)
}

// partUnited is the directory that in has come home to: as a fragment of it, or by giving it the fragments that it had itself.
func (in *inode) partUnited() *inode {
	switch {
	case in.isFrag():
		return in.home.dir.in
	case in.isStray() && in.wasPart() && in.dir != nil:
		return in.rank.inodes[in.dir.hdr.Of]
	}
	return nil
}

// replacePart gives the fragments of a part to its directory, and the part, which has nothing any more, to the strays.
func (r *Rank) replacePart(ent *entry, d *dir, in *inode) {
	part := in.dir
	for _, f := range slices.Clone(part.frags) {
		at := f.in
		r.unbind(f)
		ent.dentry(f)
		to := r.dentry(d, f.name)
		r.bind(to, record.Primary, at)
		at.dir.hdr.Of = d.in.ino()
		ent.dentry(to)
		ent.header(at.dir)
	}
	d.hdr.Frags = uint32(len(d.frags))
	h := &part.hdr
	h.Frags, h.Entries, h.Subdirs, h.Rstat = 0, 0, 0, record.Rstat{RCtime: h.RCtime}
	in.rec.Nlink = 0
	in.rec.Ctime = wire.MaxTime(in.rec.Ctime, r.wall)
	r.moveIn(ent, in, r.strayDir(in.ino()))
}
