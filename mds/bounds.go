package mds

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// Bounds below a directory on its way from X to I (docs/internals/ranks.md): a directory there that rank K has stays with K.
// What moves is its name, and with that the line of who gave what to whom:
//
//	X    given: K   ⟶   none         in the entry that commits
//	I    none       ⟶   given: K     in the entry that installs the directory above
//	K    taken: X   ⟶   taken: I     when I says so, as it does until K has answered
//
// Lines of which the other side has not heard the end yet are waited for before the freeze, so there is never more
// than one that K has not heard of; and none changes while its name is frozen.
//
// Where K is I, the directory comes home: its name and its inode are at one rank, but still apart, the line says
// "taken" from that rank itself, and a request of its own (opUnite) puts the inode where the name is.

// given is what the rank that has a directory of ours, or will have it, is told.
func (r *Rank) given(m *move) *wire.ExportEnd {
	out := &wire.ExportEnd{Ino: m.Ino, Attempt: m.Attempt, Won: true}
	if m.Named {
		out.Parent, out.Name = r.knownDir(m.Parent), m.Name
	}
	return out
}

// knownDir is the directory that users know where a line has a name in directory up, which may be our part of it.
func (r *Rank) knownDir(up wire.Ino) wire.Ino {
	if t := r.moves[up]; t != nil && t.ofPart() {
		return t.Parent
	}
	return up
}

// apart reports whether the name and the inode of a directory are both ours, and not yet in one place.
func (r *Rank) apart(m *move) bool { return m.Apart(r.cfg.Rank) }

// ---- the rank that has the names -------------------------------------------------------------

// atRest reports whether both sides know the line of each of these names.
func (r *Rank) atRest(far []*cache.Dentry) bool {
	for _, dn := range far {
		if m := r.moves[dn.Ino()]; !dn.Dropped() && dn.IsForeignDir() && m != nil && (m.State != record.Exported || !m.settled) {
			return false
		}
	}
	return true
}

// askBounds asks the ranks that have not said that they know of their lines.
func (r *Rank) askBounds(far []*cache.Dentry) {
	for _, dn := range far {
		if m := r.moves[dn.Ino()]; m != nil && m.State == record.Exported && !m.settled {
			r.peers.Send(m.Rank, r.log.End(), r.given(m))
		}
	}
}

// boundsOf are the lines that go along with x.in.
func (r *Rank) boundsOf(x *export) (out []wire.Bound) {
	for _, dn := range x.tree.far {
		m, up := r.moves[dn.Ino()], dn.Parent().Ino()
		if dn.Dir().Inode() == x.in { // a fragment is a directory of its own to a rank that has not the whole
			if up = x.in.Ino(); r.partOf(x.in) != nil {
				up = r.knownIno(x.in)
			}
		}
		out = append(out, wire.Bound{Ino: m.Ino, Rank: m.Rank, Attempt: max(m.Attempt+1, x.attempt), Parent: up, Name: m.Name, Path: m.Path})
	}
	return out
}

// whenThawed runs fn when the name of line t is not frozen any more, if it is: then it may be another rank's.
func (r *Rank) whenThawed(t *move, fn func()) bool {
	if t == nil || !t.Named || len(r.exports) == 0 {
		return false
	}
	up := r.cache.Inode(t.Parent)
	if up == nil {
		return false
	}
	if dn, _ := up.CachedName(t.Name); dn != nil { // else it may be on its way between fragments
		up = dn.Dir().Inode()
	}
	x := r.exportOf(up)
	if x != nil {
		x.waiters = append(x.waiters, fn)
	}
	return x != nil
}

// ---- the rank that takes them ------------------------------------------------------------------

// takeBounds makes the lines that have come with a directory ours.
func (r *Rank) takeBounds(ent *entry, list []wire.Bound) {
	for i := range list {
		b := &list[i]
		if b.Rank != r.cfg.Rank {
			r.turnMove(ent, record.Subtree{Ino: b.Ino, State: record.Exported, Rank: b.Rank, Attempt: b.Attempt, Named: true, Parent: b.Parent, Name: b.Name, Path: b.Path})
			continue
		}
		t := r.moves[b.Ino]
		if t == nil || t.State != record.Imported {
			r.damaged(fmt.Errorf("mds: the name of %v, %s, has come, and the table does not say that it is ours", b.Ino, b.Path))
			return
		}
		r.forgetTold(t) // it owes until it is at home under its name
		line := t.Subtree
		line.Rank, line.Attempt, line.Parent = r.cfg.Rank, b.Attempt, b.Parent
		r.turnMove(ent, line)
	}
}

// tellBounds tells the ranks of those directories who has their names now.
func (r *Rank) tellBounds(list []wire.Bound) {
	for i := range list {
		if m := r.moves[list[i].Ino]; r.apart(m) {
			r.unite(m.Ino)
		} else {
			r.peers.Send(m.Rank, r.log.End(), r.given(m))
		}
	}
}

// ---- the rank that has such a directory ----------------------------------------------------------

// hasMoved reports whether m says that the name of a directory of ours has come to another rank. What is said late,
// by a rank that had it before, has a lower number.
func (m *move) hasMoved(by *wire.ExportEnd) bool {
	return m.State == record.Imported && by.Attempt > m.Attempt && by.Parent == m.Parent && by.Name == m.Name
}

// renewBound notes who has the name now.
func (r *Rank) renewBound(from wire.Rank, t *move, m *wire.ExportEnd) {
	line := t.Subtree
	line.Rank, line.Attempt = from, m.Attempt
	ent := r.newEntry()
	n := r.setMove(ent, line)
	n.told = t.told
	pos := r.submit(ent)
	if n.told != nil {
		r.peers.Send(from, pos, n.told) // the other one did not count it any more
	}
	t.wake()
	r.sayImported(from, m)
}

const maxAway = 20 // times that it is tried

// nameAway ends an attempt to give a directory to the rank that had its name: that has gone on with the directory
// above, and its new rank says so soon.
func (r *Rank) nameAway(q *request, x *export) errno {
	if q.strayed++; q.wish != nil || q.strayed > maxAway {
		return eBUSY
	}
	t, to := r.moves[x.in.Ino()], x.to
	r.cancelExport(x)
	if t.Rank != to {
		r.ready = append(r.ready, q)
	} else {
		t.waiters = append(t.waiters, r.waker(q))
		r.wakeOnMap(q, r.now+mapPatience)
	}
	return r.parkFree(q, whyArriving)
}

// ---- a directory that has come home ----------------------------------------------------------------

// settleUnder gives a directory that was another rank's, or lived apart, its home under its name.
func (r *Rank) settleUnder(dn *cache.Dentry, in *cache.Inode) {
	nest := dn.ForeignRstat()
	r.count(dn, -1)
	r.cache.Unbind(dn)
	in.Rec.SetRstat(nest)
	in.Rec.Backs = nil
	r.cache.Bind(dn, record.Primary, in)
	r.count(dn, +1)
}

func (r *Rank) unite(ino wire.Ino) {
	r.ready = append(r.ready, r.newRequest(r.self, &wire.Request{Op: opUniteNum, Ino: ino}, false))
}

// uniteAll goes on with what a life before has left apart.
func (r *Rank) uniteAll() {
	for _, m := range r.sortedMoves() {
		if r.apart(m) {
			r.unite(m.Ino)
		}
	}
}

var opUnite = opDesc{
	name: "unite",
	plan: func(r *Rank, q *request) errno {
		t := r.moves[q.Ino]
		if t == nil || !r.apart(t) {
			return eSTALE
		}
		e := r.planUnite(q, t)
		if e != ok && e != parked {
			r.damaged(fmt.Errorf("mds: %v has come home to %v/%q: errno %d", t.Ino, t.Parent, t.Name, e))
		}
		return e
	},
	apply: func(r *Rank, q *request) errno {
		in, dn, links := q.in, q.dn, q.in.Primary()
		if !dn.IsForeignDir() || dn.Ino() != in.Ino() || !links.Dir().Inode().Ino().IsLinksDir() {
			r.damaged(fmt.Errorf("mds: %v has come home to %v, which leads to %v", in, dn, dn.Ino()))
			return eIO
		}
		if dn.IsFrag() {
			r.unitePart(dn, in)
			return ok
		}
		ent := r.newEntry()
		r.leaveHome(ent, in)
		r.settleUnder(dn, in)
		r.comeHome(ent, in)
		r.owes(in)
		ent.AddDentry(dn)
		ent.AddHeader(in.Dir()) // so that a replay finds that it owes
		r.submit(ent)
		return ok
	},
}

func (r *Rank) planUnite(q *request, t *move) errno {
	in, e := r.inodeOf(q, t.Ino)
	if e != ok {
		return e
	}
	up, e := r.dirOfRequest(q, t.Parent)
	if e != ok {
		return e
	}
	if t.ofPart() {
		return r.planUnitePart(q, t, in, up)
	}
	dn, e := r.nameOf(q, up, t.Name)
	if e != ok {
		return e
	}
	q.in, q.dn = in, dn
	q.set.Owner.Client = nobody
	q.set.X(&dn.Lock[0])
	q.set.X(&q.pinDentry(in.Primary()).Lock[0])
	return r.header(q, in)
}

// partNumbered is a part that is promised and not done yet.
func (r *Rank) partNumbered(id uint64) *prep {
	i := slices.IndexFunc(r.participant.Parts(), func(x *prep) bool { return x.Request.ID == id && x.Prepared() })
	if i < 0 {
		return nil
	}
	return r.participant.Parts()[i]
}
