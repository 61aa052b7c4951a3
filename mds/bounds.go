package mds

import (
	"fmt"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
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

// ---- the rank that has the names -------------------------------------------------------------

// askBounds asks the ranks that have not said that they know of their lines.
func (r *Rank) askBounds(far []*cache.Dentry) {
	for _, dn := range far {
		if m := r.subtrees.Get(dn.Ino()); m != nil && m.State == record.Exported && !m.Acknowledged {
			r.peers.Send(m.Rank, r.log.End(), r.subtrees.Outcome(m))
		}
	}
}

// boundsOf are the lines that go along with x.Root.
func (r *Rank) boundsOf(x *export) (out []wire.Bound) {
	for _, dn := range x.tree.far {
		m, up := r.subtrees.Get(dn.Ino()), dn.Parent().Ino()
		if dn.Dir().Inode() == x.Root { // a fragment is a directory of its own to a rank that has not the whole
			if up = x.Root.Ino(); r.subtrees.FragRow(x.Root) != nil {
				up = r.subtrees.KnownIno(x.Root)
			}
		}
		out = append(out, wire.Bound{Ino: m.Ino, Rank: m.Rank, Attempt: max(m.Attempt+1, x.attempt), Parent: up, Name: m.Name, Path: m.Path})
	}
	return out
}

// ---- the rank that takes them ------------------------------------------------------------------

// takeBounds makes the lines that have come with a directory ours.
func (r *Rank) takeBounds(ent *entry, list []wire.Bound) {
	for i := range list {
		b := &list[i]
		if b.Rank != r.cfg.Rank {
			r.subtrees.Replace(&ent.Update, record.Subtree{Ino: b.Ino, State: record.Exported, Rank: b.Rank, Attempt: b.Attempt, Named: true, Parent: b.Parent, Name: b.Name, Path: b.Path})
			continue
		}
		t := r.subtrees.Get(b.Ino)
		if t == nil || t.State != record.Imported {
			r.damaged(fmt.Errorf("mds: the name of %v, %s, has come, and the table does not say that it is ours", b.Ino, b.Path))
			return
		}
		r.stats.Forget(t.Ino) // it owes until it is at home under its name
		line := t.Subtree
		line.Rank, line.Attempt, line.Parent = r.cfg.Rank, b.Attempt, b.Parent
		r.subtrees.Replace(&ent.Update, line)
	}
}

// tellBounds tells the ranks of those directories who has their names now.
func (r *Rank) tellBounds(list []wire.Bound) {
	for i := range list {
		if m := r.subtrees.Get(list[i].Ino); r.subtrees.Apart(m) {
			r.unite(m.Ino)
		} else {
			r.peers.Send(m.Rank, r.log.End(), r.subtrees.Outcome(m))
		}
	}
}

// ---- the rank that has such a directory ----------------------------------------------------------

// renewBound notes who has the name now.
func (r *Rank) renewBound(from wire.Rank, t *subtree.Row, m *wire.ExportEnd) {
	line := t.Subtree
	line.Rank, line.Attempt = from, m.Attempt
	ent := r.updates.Begin()
	n := r.subtrees.Journal(&ent.Update, line)
	r.updates.Submit(ent)
	r.stats.Redirect(n)
	t.Wake()
	r.sayImported(from, m)
}

const maxAway = 20 // times that it is tried

// nameAway ends an attempt to give a directory to the rank that had its name: that has gone on with the directory
// above, and its new rank says so soon.
func (r *Rank) nameAway(q *request.Request, x *export) errno.Code {
	if ext(q).strayed++; ext(q).wish != nil || ext(q).strayed > maxAway {
		return eBUSY
	}
	t, to := r.subtrees.Get(x.Root.Ino()), x.To
	r.cancelExport(x)
	if t.Rank != to {
		q.Requeue()
	} else {
		t.Wait(q.Waker())
		r.env.OnNextMap(r.env.Now+env.MapTimeoutNs, q.Waker())
	}
	return q.Park(request.WaitImport)
}

// ---- a directory that has come home ----------------------------------------------------------------

// settleUnder gives a directory that was another rank's, or lived apart, its home under its name.
func (r *Rank) settleUnder(dn *cache.Dentry, in *cache.Inode) {
	nest := dn.ForeignRstat()
	r.stats.Count(dn, -1)
	r.cache.Unbind(dn)
	in.Rec.SetRstat(nest)
	in.Rec.Backs = nil
	r.cache.Bind(dn, record.Primary, in)
	r.stats.Count(dn, +1)
}

func (r *Rank) unite(ino wire.Ino) {
	r.internal("unite", ino).Requeue()
}

// uniteAll goes on with what a life before has left apart.
func (r *Rank) uniteAll() {
	for _, m := range r.subtrees.Sorted() {
		if r.subtrees.Apart(m) {
			r.unite(m.Ino)
		}
	}
}

var opUnite = opDesc{
	name: "unite",
	plan: func(r *Rank, q *request.Request) errno.Code {
		t := r.subtrees.Get(q.Ino)
		if t == nil || !r.subtrees.Apart(t) {
			return eSTALE
		}
		e := r.planUnite(q, t)
		if e != ok && e != parked {
			r.damaged(fmt.Errorf("mds: %v has come home to %v/%q: errno %d", t.Ino, t.Parent, t.Name, e))
		}
		return e
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in, dn, links := q.In, q.Dn, q.In.Primary()
		if !dn.IsForeignDir() || dn.Ino() != in.Ino() || !links.Dir().Inode().Ino().IsLinksDir() {
			r.damaged(fmt.Errorf("mds: %v has come home to %v, which leads to %v", in, dn, dn.Ino()))
			return eIO
		}
		if dn.IsFrag() {
			r.unitePart(dn, in)
			return ok
		}
		ent := r.updates.Begin()
		r.names.RemovePrimary(ent, in)
		r.settleUnder(dn, in)
		r.comeHome(ent, in)
		r.stats.MarkDirty(in)
		ent.AddDentry(dn)
		ent.AddHeader(in.Dir()) // so that a replay finds that it owes
		r.updates.Submit(ent)
		return ok
	},
}

func (r *Rank) planUnite(q *request.Request, t *subtree.Row) errno.Code {
	in, e := q.Inode(t.Ino)
	if e != ok {
		return e
	}
	up, e := q.Dir(t.Parent)
	if e != ok {
		return e
	}
	if t.ImportedFrag() {
		return r.planUnitePart(q, t, in, up)
	}
	dn, e := q.Lookup(up, t.Name)
	if e != ok {
		return e
	}
	q.In, q.Dn = in, dn
	q.Disown()
	q.Locks.X(&dn.Lock[0])
	q.Locks.X(&q.PinDentry(in.Primary()).Lock[0])
	return q.FetchHeader(in)
}
