package mds

import (
	"encoding/binary"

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

// partsMove reports whether a fragment of d is being handed over, or about to be.
func (r *Rank) partsMove(d *cache.Dir) bool {
	for _, x := range r.exports {
		if x.part() == d {
			return true
		}
	}
	return false
}

// part is the divided directory that x gives a fragment of; nil: x is about a directory that users know.
func (x *export) part() *cache.Dir {
	if home := x.in.Primary(); home != nil && home.IsFrag() {
		return home.Dir()
	}
	return nil
}

// frozenPart is the attempt that the fragment with a name of d is frozen for; nil: none.
func (r *Rank) frozenPart(at *cache.Dir) *export {
	if at.FragOf() == nil || !at.Inode().Frozen {
		return nil
	}
	return r.exports[at.Inode().Ino()]
}

// nameFrozen reports whether a name of directory in is in a fragment on its way to another rank.
func (r *Rank) nameFrozen(in *cache.Inode, name string) bool {
	if len(r.exports) == 0 || in.Dir() == nil {
		return false
	}
	at := in.Dir().CachedDir(name)
	return at != nil && r.frozenPart(at) != nil
}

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
	return &wire.Parted{Redirect: m, Parts: r.partsOfOthers(in.Dir())}
}

// partsOfOthers lists the parts of d that other ranks have. What is under way is asked of us.
func (r *Rank) partsOfOthers(d *cache.Dir) []wire.PartAt {
	list := make([]wire.PartAt, 0, d.ForeignFrags())
	for i, f := range d.Frags() {
		if m := r.subtrees.Get(f.Ino()); f.IsForeignFrag() && m != nil && m.State == record.Exported {
			list = append(list, wire.PartAt{Frag: *d.FragRange(i), Rank: m.Rank})
		}
	}
	return list
}

// freezePart: while a fragment is on its way clients have no bits that cover all names of its directory.
func (r *Rank) freezePart(x *export) {
	if d := x.part(); d != nil {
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

// partLeaving reports whether a fragment of directory in is on its way to another rank.
func (r *Rank) partLeaving(in *cache.Inode) bool {
	for _, x := range r.exports {
		if x.of != nil && x.of == in.Dir() {
			return true
		}
	}
	return false
}

// partStill reports whether no client has such bits.
func (x *export) partStill() bool {
	d := x.part()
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

// partEndXattr is on a fragment that another rank has: the cookie that its names end before. Clients may know its number from
// when it had more of them.
const partEndXattr = "ceph.dir.part.end"

// partEnd is that cookie; behind all names for what is no part.
func partEnd(in *cache.Inode) uint64 {
	if end, has := in.Rec.Xattr(partEndXattr); has && len(end) == 8 {
		return binary.BigEndian.Uint64(end)
	}
	return cache.FragCookie
}

// inherit gives a fragment that is about to go what new names take from their directory, and its end.
func inherit(in *cache.Inode, d *cache.Dir) {
	end := cache.FragCookie
	if i := d.FragAfter(in.Primary().Cookie()); i < len(d.Frags()) {
		end = d.Frags()[i].Cookie() &^ cache.FragCookie
	}
	heed(in, bequest(d.Inode()))
	endPart(in, end)
}

// otherPart reports whether q names a part of a directory by what it was before it was divided.
func (q *request) otherPart(in *cache.Inode) bool {
	if q.PartEnd == 0 || in.Ino() != q.Ino {
		return false
	}
	return wasPart(in) && partEnd(in) != q.PartEnd
}

// wasPart reports whether another rank has, or had, in as a part of a directory: only then may clients know its number.
func wasPart(in *cache.Inode) bool {
	_, has := in.Rec.Xattr(partEndXattr)
	return has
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

// turnLine files a line of the table of moves.
func (r *Rank) turnLine(rec record.Subtree) *subtree.Row {
	old, m := r.subtrees.Set(rec)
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
	return m
}

// knownIno is the number by which users know a directory.
func (r *Rank) knownIno(in *cache.Inode) wire.Ino {
	if m := r.subtrees.FragRow(in); m != nil {
		return m.Parent
	}
	return in.Ino()
}

// backpointer is what an inode notes of a name of its: the directory is the one that users know, so that it stays true
// while fragments go from rank to rank.
func (r *Rank) backpointer(d *cache.Dentry) record.Backpointer {
	return record.Backpointer{Dir: r.knownIno(d.Parent()), Name: d.Name()}
}

// partWith is the fragment here of a directory of another rank that has a name, as far as the cache knows; nil: none.
func (r *Rank) partWith(b *record.Backpointer) *cache.Inode {
	for _, ino := range r.subtrees.ImportedFrags(b.Dir) {
		if in := r.cache.Inode(ino); in != nil {
			if dn, _ := in.CachedName(b.Name); dn != nil && !dn.IsNull() {
				return in
			}
		}
	}
	return nil
}

// inParts runs fn with the dir of our fragment of a directory of another rank that has a name; nil: none of ours has.
func (r *Rank) inParts(of wire.Ino, name string, fn func(*cache.Dir)) {
	r.lookIn(r.subtrees.ImportedFrags(of), name, fn)
}

func (r *Rank) lookIn(parts []wire.Ino, name string, fn func(*cache.Dir)) {
	if len(parts) == 0 {
		fn(nil)
		return
	}
	r.openByIno(parts[0], func(in *cache.Inode) {
		if in == nil || !in.IsDir() {
			r.lookIn(parts[1:], name, fn)
			return
		}
		r.whenNamed(in, name, func(d *cache.Dir) {
			if dn := d.Lookup(name); dn != nil && !dn.IsNull() {
				fn(d)
				return
			}
			r.lookIn(parts[1:], name, fn)
		})
	})
}
