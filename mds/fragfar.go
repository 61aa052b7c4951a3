package mds

import (
	"encoding/binary"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/record"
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

// away reports whether d is the name of a fragment that another rank has.
func (d *dentry) away() bool { return d.isFrag() && d.far() }

// ownerAway is the fragment of d that a name belongs to, when another rank has it; nil: it is here.
func (d *dir) ownerAway(name string) *dentry {
	if d.away == 0 {
		return nil
	}
	if f := d.owner(hashName(name)); f != nil && f.away() {
		return f
	}
	return nil
}

// countAway keeps dir.away.
func (d *dentry) countAway(by int) {
	if d.away() {
		d.dir.away += by
	}
}

// partsMove reports whether a fragment of d is being handed over, or about to be.
func (r *Rank) partsMove(d *dir) bool {
	for _, x := range r.exports {
		if x.part() == d {
			return true
		}
	}
	return false
}

// part is the divided directory that x gives a fragment of; nil: x is about a directory that users know.
func (x *export) part() *dir {
	if home := x.in.home; home != nil && home.isFrag() {
		return home.dir
	}
	return nil
}

// frozenPart is the attempt that the fragment with a name of d is frozen for; nil: none.
func (r *Rank) frozenPart(at *dir) *export {
	if at.of == nil || !at.in.moving {
		return nil
	}
	return r.exports[at.in.ino()]
}

// nameFrozen reports whether a name of directory in is in a fragment on its way to another rank.
func (r *Rank) nameFrozen(in *inode, name string) bool {
	if len(r.exports) == 0 || in.dir == nil {
		return false
	}
	at := in.dir.cachedDir(name)
	return at != nil && r.frozenPart(at) != nil
}

// sendToPart refuses a request for names of d from a cookie on, which another rank has, and tells whose they are.
func (r *Rank) sendToPart(q *request, d *dir, cookie uint64) errno {
	f := d.owner(cookie)
	m, e := r.moveOf(q, f)
	if e != ok {
		return e
	}
	q.to, q.away, q.part = m.Rank, f.ino, d.fragRange(d.fragAfter(f.hash)-1)
	return redirected
}

// sendOn is the answer to a request that another rank is to be asked.
func (r *Rank) sendOn(q *request) wire.Message {
	m := wire.Redirect{Tid: q.Tid, Ino: q.Ino, Rank: q.to, Frag: q.part}
	in := r.inodes[q.Ino]
	if q.part == nil || q.Flags&wire.ReqParted == 0 || in == nil || in.dir == nil || in.dir.away < 2 {
		return &m
	}
	return &wire.Parted{Redirect: m, Parts: r.partsOfOthers(in.dir)}
}

// partsOfOthers lists the parts of d that other ranks have. What is under way is asked of us.
func (r *Rank) partsOfOthers(d *dir) []wire.PartAt {
	list := make([]wire.PartAt, 0, d.away)
	for i, f := range d.frags {
		if m := r.moves[f.ino]; f.away() && m != nil && m.State == record.Exported {
			list = append(list, wire.PartAt{Frag: *d.fragRange(i), Rank: m.Rank})
		}
	}
	return list
}

// fragRange is the i-th fragment of d as clients know it.
func (d *dir) fragRange(i int) *wire.Frag {
	p := &wire.Frag{Ino: d.frags[i].ino, From: d.frags[i].hash &^ fragCookie, To: fragCookie}
	if i+1 < len(d.frags) {
		p.To = d.frags[i+1].hash &^ fragCookie
	}
	return p
}

// freezePart: while a fragment is on its way clients have no bits that cover all names of its directory.
func (r *Rank) freezePart(x *export) {
	if d := x.part(); d != nil {
		x.of = d
		d.away++
		r.engine.Changed(d.in)
		r.engine.Reissue(d.in)
	}
}

// thawPart: it stays, or its name counts now.
func (r *Rank) thawPart(x *export) {
	if d := x.of; d != nil {
		x.of = nil
		d.away--
		r.engine.Changed(d.in)
		r.engine.Reissue(d.in)
	}
}

// partLeaving reports whether a fragment of directory in is on its way to another rank.
func (in *inode) partLeaving() bool {
	for _, x := range in.rank.exports {
		if x.of != nil && x.of == in.dir {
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
	for _, rec := range d.in.ledger.All() {
		if rec.Issued&wholeBits != 0 {
			return false
		}
	}
	return true
}

// planLeave holds what new names inherit from the directory as it is, until the other rank has the fragment.
func (r *Rank) planLeave(q *request, in *inode) errno {
	if !in.isFrag() {
		return ok
	}
	d := in.home.dir
	if d.in.stub {
		return r.lookFor(q, d.in.ino())
	}
	if _, e := r.complete(q, d.in); e != ok {
		return e
	}
	if d.hdr.From != 0 {
		return r.whenMoved(q, d)
	}
	q.set.Rd(&d.in.locks[lockAuth])
	q.set.Rd(&d.in.locks[lockXattr])
	return ok
}

// partEndXattr is on a fragment that another rank has: the cookie that its names end before. Clients may know its number from
// when it had more of them.
const partEndXattr = "ceph.dir.part.end"

// partEnd is that cookie; behind all names for what is no part.
func (in *inode) partEnd() uint64 {
	if end, has := in.rec.Xattr(partEndXattr); has && len(end) == 8 {
		return binary.BigEndian.Uint64(end)
	}
	return fragCookie
}

// inherit gives a fragment that is about to go what new names take from their directory, and its end.
func (in *inode) inherit(d *dir) {
	end := fragCookie
	if i := d.fragAfter(in.home.hash); i < len(d.frags) {
		end = d.frags[i].hash &^ fragCookie
	}
	in.heed(d.in.bequest())
	in.endPart(end)
}

// otherPart reports whether q names a part of a directory by what it was before it was divided.
func (q *request) otherPart(in *inode) bool {
	if q.PartEnd == 0 || in.ino() != q.Ino {
		return false
	}
	return in.wasPart() && in.partEnd() != q.PartEnd
}

// wasPart reports whether another rank has, or had, in as a part of a directory: only then may clients know its number.
func (in *inode) wasPart() bool {
	_, has := in.rec.Xattr(partEndXattr)
	return has
}

// partLeaves takes what a fragment holds out of the counts of its directory, which show what is here. What lies
// below it is counted at its name on.
func (d *dir) partLeaves(f *dir) record.Rstat {
	d.hdr.Entries -= f.hdr.Entries
	d.hdr.Subdirs -= f.hdr.Subdirs
	d.hdr.Change -= f.hdr.Change
	return f.hdr.Rstat
}

// partReturns is the reverse; nest is what was counted at its name.
func (d *dir) partReturns(f *dir, nest record.Rstat) {
	h := &d.hdr
	h.Entries += f.hdr.Entries
	h.Subdirs += f.hdr.Subdirs
	h.Change += f.hdr.Change
	h.Mtime = wire.MaxTime(h.Mtime, f.hdr.Mtime)
	h.Ctime = wire.MaxTime(h.Ctime, f.hdr.Ctime)
	h.Sub(nest)
	h.Add(f.hdr.Rstat)
	f.hdr.Of = d.in.ino()
}

// ---- the other rank ------------------------------------------------------------------------

// partOf is the line of a directory of ours that is a fragment of one of another rank; nil: it is none.
func (r *Rank) partOf(in *inode) *move {
	if r.parts == 0 {
		return nil
	}
	if m := r.moves[in.ino()]; m != nil && m.ofPart() {
		return m
	}
	return nil
}

// ofPart reports whether the line is of a fragment of another rank's directory.
func (m *move) ofPart() bool { return m.State == record.Imported && strings.HasPrefix(m.Name, "/") }

// turnLine files a line of the table of moves; nil takes it away.
func (r *Rank) turnLine(ino wire.Ino, m *move) {
	old := r.moves[ino]
	if old != nil && old.ofPart() {
		r.parts--
		r.lookAtCopies() // ours may be of no use any more
	}
	r.partsShift(old, m)
	if old != nil && old.State == record.Imported || len(r.replicas) > 0 {
		r.lookAbove() // those above it may not be needed any more; or it is above ours itself, and not here any more
		r.spread.above = true
	}
	if r.lines++; m == nil {
		delete(r.moves, ino)
		return
	}
	m.line = r.lines
	if r.moves[ino] = m; m.ofPart() {
		r.parts++
	}
	if m.State == record.Imported {
		r.taken, r.spread.above = append(r.taken, ino), true
	}
}

// known is the number by which users know a directory.
func (in *inode) known() wire.Ino {
	if m := in.rank.partOf(in); m != nil {
		return m.Parent
	}
	return in.ino()
}

// back is what an inode notes of a name of its: the directory is the one that users know, so that it stays true
// while fragments go from rank to rank.
func (d *dentry) back() record.Backpointer {
	return record.Backpointer{Dir: d.up().known(), Name: d.name}
}

// partsHere are our fragments of a directory of another rank, in the order of their numbers.
func (r *Rank) partsHere(of wire.Ino) (list []wire.Ino) {
	if r.parts == 0 {
		return nil
	}
	for _, m := range r.moves {
		if m.Parent == of && m.ofPart() {
			list = append(list, m.Ino)
		}
	}
	slices.Sort(list)
	return list
}

// partWith is the fragment here of a directory of another rank that has a name, as far as the cache knows; nil: none.
func (r *Rank) partWith(b *record.Backpointer) *inode {
	for _, ino := range r.partsHere(b.Dir) {
		if in := r.inodes[ino]; in != nil {
			if dn, _ := in.cachedName(b.Name); dn != nil && !dn.isNull() {
				return in
			}
		}
	}
	return nil
}

func (d *dir) has(name string) bool {
	return d != nil && d.names[name] != nil && !d.names[name].isNull()
}

// inParts runs fn with the dir of our fragment of a directory of another rank that has a name; nil: none of ours has.
func (r *Rank) inParts(of wire.Ino, name string, fn func(*dir)) {
	r.lookIn(r.partsHere(of), name, fn)
}

func (r *Rank) lookIn(parts []wire.Ino, name string, fn func(*dir)) {
	if len(parts) == 0 {
		fn(nil)
		return
	}
	r.openByIno(parts[0], func(in *inode) {
		if in == nil || !in.isDir() {
			r.lookIn(parts[1:], name, fn)
			return
		}
		r.whenNamed(in, name, func(d *dir) {
			if dn := d.names[name]; dn != nil && !dn.isNull() {
				fn(d)
				return
			}
			r.lookIn(parts[1:], name, fn)
		})
	})
}
