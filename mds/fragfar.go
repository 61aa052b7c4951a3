package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Fragments of other ranks (docs/internals/frags.md). A fragment is handed over like any directory (export.go): its hidden
// name in the divided directory becomes a remote one, and the other rank has it in links/.
//
//	rank A: /big        names of its own fragments; header: what these hold
//	          "/20000"  given to rank B, which tells what lies below (nest.go)
//	rank B: links/…     the fragment: to B an ordinary directory, but for its number, which no user sees
//
// Clients are told by a Redirect which names are where (wire/frag.go) and name the fragment in place of the
// directory there. So B creates, finds, lists, links and removes names in it as in any directory of its own.

// freezePart: while a fragment is on its way clients have no bits that cover all names of its directory.
func (r *Rank) freezePart(x *export) {
	if d := x.FragOf(); d != nil {
		x.of = d
		d.AddFrozenFrags(+1)
		r.engine.Changed(d.Inode())
		r.engine.Reissue(d.Inode())
	}
}

// thawPart: it stays, or its name counts now.
func (r *Rank) thawPart(x *export) {
	if d := x.of; d != nil {
		x.of = nil
		d.AddFrozenFrags(-1)
		r.engine.Changed(d.Inode())
		r.engine.Reissue(d.Inode())
	}
}

// partStill reports whether no client has such bits.
func (x *export) partStill() bool {
	d := x.FragOf()
	if d == nil {
		return true
	}
	for _, rec := range d.Inode().Caps.All() {
		if rec.Issued&replica.DirCaps != 0 {
			return false
		}
	}
	return true
}

// planLeave holds what new names inherit from the directory as it is, until the other rank has the fragment.
func (r *Rank) planLeave(q *request.Request, in *cache.Inode) errno.Code {
	if !in.IsFrag() {
		return ok
	}
	d := in.Primary().Dir()
	if d.Inode().IsStub() {
		return q.Find(d.Inode().Ino())
	}
	if _, e := q.Fetch(d.Inode()); e != ok {
		return e
	}
	if d.Header.From != 0 {
		return q.AwaitSplit(d)
	}
	q.Locks.Rd(&d.Inode().Lock[cache.LockAuth])
	q.Locks.Rd(&d.Inode().Lock[cache.LockXattr])
	return ok
}

// inherit gives a fragment that is about to go what new names take from their directory, and its end.
func inherit(in *cache.Inode, d *cache.Dir) {
	end := cache.FragCookie
	if i := d.FragAfter(in.Primary().Cookie()); i < len(d.Frags()) {
		end = d.Frags()[i].Cookie() &^ cache.FragCookie
	}
	replica.Inherit(in, d.Inode())
	subtree.SetFragEnd(in, end)
}

// partLeaves takes what a fragment holds out of the counts of its directory, which show what is here. What lies
// below it is counted at its name on.
func partLeaves(d *cache.Dir, f *cache.Dir) record.Rstat {
	d.Header.Entries -= f.Header.Entries
	d.Header.Subdirs -= f.Header.Subdirs
	d.Header.Change -= f.Header.Change
	return f.Header.Rstat
}

// partReturns is the reverse; nest is what was counted at its name.
func partReturns(d *cache.Dir, f *cache.Dir, nest record.Rstat) {
	h := &d.Header
	h.Entries += f.Header.Entries
	h.Subdirs += f.Header.Subdirs
	h.Change += f.Header.Change
	h.Mtime = wire.MaxTime(h.Mtime, f.Header.Mtime)
	h.Ctime = wire.MaxTime(h.Ctime, f.Header.Ctime)
	h.Sub(nest)
	h.Add(f.Header.Rstat)
	f.Header.Of = d.Inode().Ino()
}

// ---- the other rank ------------------------------------------------------------------------
