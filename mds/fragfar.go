package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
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

// sendToPart refuses a request for names of d from a cookie on, which another rank has, and tells whose they are.
func (r *Rank) sendToPart(q *request, d *cache.Dir, cookie uint64) errno {
	f := d.FragFor(cookie)
	m, e := r.moveOf(q, f)
	if e != ok {
		return e
	}
	q.to, q.away, q.part = m.Rank, f.Ino(), d.FragRange(d.FragAfter(f.Cookie())-1)
	return redirected
}

// sendOn is the answer to a request that another rank is to be asked.
func (r *Rank) sendOn(q *request) wire.Message {
	m := wire.Redirect{Tid: q.Tid, Ino: q.Ino, Rank: q.to, Frag: q.part}
	in := r.cache.Inode(q.Ino)
	if q.part == nil || q.Flags&wire.ReqParted == 0 || in == nil || in.Dir() == nil || in.Dir().ForeignFrags() < 2 {
		return &m
	}
	return &wire.Parted{Redirect: m, Parts: r.subtrees.ForeignFrags(in.Dir())}
}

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
		if rec.Issued&wholeBits != 0 {
			return false
		}
	}
	return true
}

// planLeave holds what new names inherit from the directory as it is, until the other rank has the fragment.
func (r *Rank) planLeave(q *request, in *cache.Inode) errno {
	if !in.IsFrag() {
		return ok
	}
	d := in.Primary().Dir()
	if d.Inode().IsStub() {
		return r.lookFor(q, d.Inode().Ino())
	}
	if _, e := r.complete(q, d.Inode()); e != ok {
		return e
	}
	if d.Header.From != 0 {
		return r.whenMoved(q, d)
	}
	q.set.Rd(&d.Inode().Lock[cache.LockAuth])
	q.set.Rd(&d.Inode().Lock[cache.LockXattr])
	return ok
}

// inherit gives a fragment that is about to go what new names take from their directory, and its end.
func inherit(in *cache.Inode, d *cache.Dir) {
	end := cache.FragCookie
	if i := d.FragAfter(in.Primary().Cookie()); i < len(d.Frags()) {
		end = d.Frags()[i].Cookie() &^ cache.FragCookie
	}
	heed(in, bequest(d.Inode()))
	subtree.SetFragEnd(in, end)
}

// otherPart reports whether q names a part of a directory by what it was before it was divided.
func (q *request) otherPart(in *cache.Inode) bool {
	if q.PartEnd == 0 || in.Ino() != q.Ino {
		return false
	}
	return subtree.WasFrag(in) && subtree.FragEnd(in) != q.PartEnd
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

// rowChanged watches the subtree table.
func (r *Rank) rowChanged(old, m *subtree.Row) {
	if old != nil && old.ImportedFrag() {
		r.lookAtCopies() // ours may be of no use any more
	}
	for _, x := range [...]*subtree.Row{old, m} {
		if r.subtrees.IsExportedFrag(x) {
			r.copyShift(x.Parent)
		}
	}
	if old != nil && old.State == record.Imported || len(r.replicas) > 0 {
		r.lookAbove() // those above it may not be needed any more; or it is above ours itself, and not here any more
		r.spread.above = true
	}
	if m.State == record.Imported {
		r.taken, r.spread.above = append(r.taken, m.Ino), true
	}
}
