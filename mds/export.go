package mds

import (
	"cmp"
	"maps"
	"slices"

	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// Export: the rank that owns a directory gives it to another one (docs/internals/ranks.md, 5.4). It is driven by
// the request that asked for it, which holds the directory's locks meanwhile; what lies below one with
// contents is looked after before (exporttree.go):
//
//	take the locks: caps and leases come home, and nobody changes anything
//	offer ──▶ Imported          the other side has journaled that it may own it
//	commit                      our entry says it does: from here on it does
//	      ──▶ ExportEnd         stamped with that entry
//
// Whatever ends the request before the commit ends the attempt: nothing has happened.

// export is an attempt under way.
type export struct {
	subtree.Export
	q       *request.Request
	attempt uint64 // 0: it is not frozen yet
	offered bool
	since   int64 // … then
	frozen  int64 // since when
	path    string
	of      *cache.Dir // … it is a part of this one
	late    bool       // it would be frozen for too long
	pin     int32
	acked   bool
	refused errno.Code
	tree    exportTree
	cut     pieces
	lockers []uint64
	timer   timer.Timer
}

func (x *export) alive() bool { return x.q.Ref().Alive() && x.q.ID() == x.Req }

func (r *Rank) sortedExports() []*export {
	return slices.SortedFunc(maps.Values(r.exports), func(a, b *export) int { return cmp.Compare(a.Root.Ino(), b.Root.Ino()) })
}

// planExport makes q give in to rank to.
func (r *Rank) planExport(q *request.Request, in *cache.Inode, to wire.Rank, pin int32) errno.Code {
	if t := r.subtrees.Get(in.Ino()); t != nil && r.subtrees.Apart(t) {
		if x := r.exports[in.Ino()]; x != nil && x.Req == q.ID() {
			r.cancelExport(x) // its name has come here while it was on its way there: what unites them waits for that
		}
		return q.AwaitImport(t)
	}
	if e := r.planWhole(q, in); e != ok {
		return e
	}
	if e := r.planLeave(q, in); e != ok {
		return e
	}
	if e := r.planTree(q, in, to, pin); e != ok {
		return e
	}
	q.XLockAll(in)
	r.replicas.Ancestors.LockBelow(&q.Locks, in)
	return ok
}

// mayTake reports whether a directory may be given to a rank. One that is failing over is waited for: before an
// attempt begins here, later like any peer. (EAGAIN would not do: the kernel makes EOPNOTSUPP of it.)
func (r *Rank) mayTake(q *request.Request, in *cache.Inode, to wire.Rank, begins bool) errno.Code {
	switch {
	case to == r.cfg.Rank:
		return ok
	case r.env.FSMap == nil:
	case !r.mayHave(in, to):
		return eINVAL
	case r.env.FSMap.Ranks[to].State == stateActive:
		return ok
	}
	if !begins {
		return ok
	}
	r.env.OnNextMap(r.env.Now+env.MapTimeoutNs, q.Waker())
	return q.Park(whyNotActive)
}

// mayHave: a rank that there should not be any more is given nothing, but for what it has the name of: who
// removes that asks for it (wantBack), and the rank cannot stop before the name is gone.
func (r *Rank) mayHave(in *cache.Inode, to wire.Rank) bool {
	t := r.subtrees.Get(in.Ino())
	return r.env.InService(to) || t != nil && t.State == record.Imported && t.Rank == to && r.env.FSMap.Wanted(to)
}

// export drives the attempt of q, all locks held. gone: it is done, the directory is the other
// rank's, and the entry at q.pos says so.
func (r *Rank) export(q *request.Request, in *cache.Inode) (gone bool, e errno.Code) {
	x := r.exports[in.Ino()]
	if done, e := r.driveTree(q, x); !done {
		return false, e
	}
	switch {
	case !x.offered:
		x.offered, x.since = true, r.env.Now
		r.offer(x)
		fallthrough
	case !x.acked:
		return false, q.ParkLocked("another rank is asked to take the directory")
	case x.refused == eSTALE && r.subtrees.Get(in.Ino()) != nil:
		return false, r.nameAway(q, x)
	case x.refused != ok:
		return false, x.refused
	}
	r.commitExport(q, x)
	return true, ok
}

// offer says, or says again, what the other side is to take.
func (r *Rank) offer(x *export) {
	in := x.Root
	var header []byte
	if in.IsDir() {
		hdr := in.Dir().Header
		if d := x.FragOf(); d != nil {
			inherit(in, d)
			// The newest mtime of all parts counts, and utimes may lower that of d.
			hdr.Mtime, hdr.Ctime = replica.Never, d.Header.Ctime
			hdr.Of = 0 // to the other rank it is a directory of its own
		}
		header = hdr.Append(nil)
	}
	m := &wire.Export{Ino: in.Ino(), Attempt: x.attempt, Pin: x.pin, Parent: r.subtrees.KnownIno(in.Primary().Parent()), Name: in.Primary().Name(),
		Path: r.replicas.Ancestors.Path(in), Dentry: in.Primary().Encode(), Header: header, Lockers: x.lockers, Bounds: r.boundsOf(x)}
	if t := r.subtrees.Get(in.Ino()); t != nil {
		m.Parent, m.Name, m.Path, m.Back = t.Parent, t.Name, t.Path, true
	}
	r.peers.Send(x.To, r.log.End(), m)
}

// commitExport is the commit point: the name becomes a remote one, or the home in links/ goes, and
// the table says whose the directory is, in one entry.
func (r *Rank) commitExport(q *request.Request, x *export) {
	in, home := x.Root, x.Root.Primary()
	list, far, e := r.treeOf(in)
	must.Holdf(e == ok, "%v: errno %d of what is below it", in, e)
	line := record.Subtree{Ino: in.Ino(), State: record.Exported, Rank: x.To, Attempt: x.attempt, Named: in.IsDir(), Parent: home.Parent().Ino(), Name: home.Name(), Path: r.replicas.Ancestors.Path(in)}
	if t := r.subtrees.Get(in.Ino()); t != nil {
		line.Named, line.Parent, line.Name, line.Path = false, t.Parent, t.Name, t.Path
		r.stats.Forget(t.Ino)
	}
	if !in.IsDir() {
		r.stats.Forget(in.Ino())
	}
	ent := r.updates.Begin()
	r.stats.Count(home, -1)
	nest := in.Rec.Rstat()
	if d := x.FragOf(); d != nil {
		nest = partLeaves(d, in.Dir())
	}
	r.cache.Unbind(home)
	r.cache.Hide(in)
	r.gone = append(r.gone, in)
	if line.Named {
		r.cache.BindRemote(home, &record.Dentry{Kind: record.Remote, Ino: in.Ino(), Type: record.ModeDir, Nest: &nest})
		r.stats.Count(home, +1)
	}
	ent.AddDentry(home)
	r.subtrees.Journal(&ent.Update, line)
	for _, dn := range far {
		r.subtrees.Replace(&ent.Update, record.Subtree{Ino: dn.Ino()}) // its name goes along
	}
	if line.Named {
		q.Commit(ent, in.Ino())
	} else { // the client is redirected: its request is not done
		q.Pos = r.updates.Submit(ent)
	}
	r.forgetTree(x, list, q.Pos)
	r.peers.Send(x.To, q.Pos, r.subtrees.Outcome(r.subtrees.Get(in.Ino())))
	r.dropExport(x)
}

// dropExport ends an attempt here.
func (r *Rank) dropExport(x *export) {
	delete(r.exports, x.Root.Ino())
	r.subtrees.EndExport(&x.Export)
	r.env.Timers.Stop(&x.timer)
	gone := slices.Contains(r.gone, x.Root)
	if x.Root.Frozen {
		r.thawed(x, gone)
		r.thawPart(x)
	}
	x.Root.Frozen = false
	if !gone {
		r.unfreeze(x)
	}
	r.engine.Changed(x.Root)
	r.engine.Reissue(x.Root)
	x.Wake()
}

// cancelExport ends an attempt that has not come to its commit: nothing has happened.
func (r *Rank) cancelExport(x *export) {
	if x.attempt != 0 {
		r.peers.Send(x.To, 0, &wire.ExportEnd{Ino: x.Root.Ino(), Attempt: x.attempt})
	}
	r.dropExport(x)
}

// tendExports looks after attempts: those whose request ended are over, those that wait for a flush
// or whose rank there is not any more are looked at again. What was given away leaves the cache.
func (r *Rank) tendExports() {
	if len(r.exports)+len(r.gone) == 0 {
		return
	}
	for _, x := range r.sortedExports() {
		if due := r.lockersDue(x); due != 0 && due <= r.env.Now {
			x.acked, x.refused = true, eBUSY // a client with file locks there does not speak to the other rank
		}
		if due := r.freezeDue(x); due != 0 && due <= r.env.Now && !x.late {
			x.late = true
		}
		if x.alive() && (x.late || r.env.Now >= r.exportDeadline(x) && x.tree.phase < treeDrain && x.tree.phase > treeRead || r.treeMoves(x) || !r.mayHave(x.Root, x.To) && x.To != r.cfg.Rank) {
			x.q.Requeue()
		}
	}
	r.settle()
	for _, x := range r.sortedExports() {
		if !x.alive() {
			r.cancelExport(x)
		}
	}
	r.settle()
	for _, in := range r.gone {
		r.cache.Forget(in)
	}
	clear(r.gone)
	r.gone = r.gone[:0]
}

// onImported: the other side has it, if we say so.
func (r *Rank) onImported(from wire.Rank, m *wire.Imported) {
	x := r.exports[m.Ino]
	if x == nil || x.attempt != m.Attempt || x.To != from {
		r.onExportAsk(from, &wire.ExportAsk{Ino: m.Ino, Attempt: m.Attempt}) // of a life before, or cancelled
		return
	}
	x.acked, x.refused = true, errno.Code(m.Errno)
	if x.alive() {
		x.q.Requeue()
	}
}

// onExportAsk answers an importer that does not know how it ended: the table has what was committed
// (XP2), and what is still under way will be told when it ends.
func (r *Rank) onExportAsk(from wire.Rank, m *wire.ExportAsk) {
	if x := r.exports[m.Ino]; x != nil && x.attempt == m.Attempt {
		return
	}
	t := r.subtrees.Get(m.Ino)
	won := t != nil && t.State == record.Exported && t.Rank == from && t.Attempt == m.Attempt
	r.peers.Send(from, r.log.End(), &wire.ExportEnd{Ino: m.Ino, Attempt: m.Attempt, Won: won})
}

// onImportEnded: the other side will not ask again. A directory that went back to where its name is
// leaves our table: its number tells whose it is.
func (r *Rank) onImportEnded(from wire.Rank, m *wire.ImportEnded) {
	t := r.subtrees.Get(m.Ino)
	if t == nil || t.State != record.Exported || t.Rank != from || t.Attempt != m.Attempt {
		return
	}
	t.Acknowledged = true
	if !t.Named {
		ent := r.updates.Begin()
		r.subtrees.Journal(&ent.Update, record.Subtree{Ino: m.Ino})
		r.updates.Submit(ent)
		t.Wake()
	}
}

// ---- giving back -------------------------------------------------------------------------

// wantBack parks q until the directory that dn, a far name, leads to is ours, or its rank says why not.
func (r *Rank) wantBack(q *request.Request, dn *cache.Dentry) errno.Code {
	if ext(q).kept != ok {
		return ext(q).kept
	}
	m, e := q.SubtreeOf(dn)
	if e != ok {
		return e
	}
	first := !m.Awaited()
	if first {
		r.peers.Send(m.Rank, 0, &wire.GiveBack{Ino: dn.Ino()})
	}
	wake, id := q.Waker(), q.ID()
	m.Wait(func() {
		if first && q.Ref().Alive() && q.ID() == id { // who came later asks again: the answer may be older than his wish
			ext(q).kept = errno.Code(m.Refusal)
		}
		wake()
	})
	return q.Park(whyAskedBack)
}

// onKept: it stays where it is.
func (r *Rank) onKept(m *wire.Kept) {
	if t := r.subtrees.Get(m.Ino); t != nil && t.State == record.Exported {
		if t.Refusal = m.Errno; t.Denied { // who asked for it asks again, when what stood against it is over
			t.Refusal, t.Denied = 0, false
		}
		t.Wake()
		t.Refusal = 0
	}
}

// onGiveBack hands a directory to the rank that has its name, as a request of our own would.
func (r *Rank) onGiveBack(from wire.Rank, m *wire.GiveBack) {
	if r.txns.AfterLinking(m.Ino, func() { r.onGiveBack(from, m) }) {
		return
	}
	t := r.subtrees.Get(m.Ino)
	switch {
	case t == nil || t.Rank != from:
		r.peers.Send(from, r.log.End(), &wire.Kept{Ino: m.Ino, Errno: uint32(eSTALE)})
		return
	case t.State == record.Importing: // asked before we know that it is ours
		t.Wait(func() { r.onGiveBack(from, m) })
		return
	case t.State != record.Imported:
		return // on its way there: its end is told
	}
	for _, q := range r.requests.Internals() {
		if q.Verb() == "giveback" && q.Ino == m.Ino {
			return
		}
	}
	r.internal("giveback", m.Ino).Run()
}

var opGiveBack = opDesc{
	name: "giveback",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e == ok {
			q.In = in
			q.Disown()
			if _, e = q.Fetch(in); e == ok && in.Dir().Header.Entries != 0 {
				e = eNOTEMPTY // it is asked for in order to be removed
			} else if t := r.subtrees.Get(q.Ino); e == ok && t == nil {
				e = eSTALE // renamed meanwhile to a directory of ours: its name is no other rank's any more
			} else if e == ok {
				if e = r.dissolve(q, in); e == ok { // other ranks may have parts of it, with names
					e = r.planExport(q, in, t.Rank, 0)
				}
			}
		}
		return r.sayKept(q, e)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		_, e := r.export(q, q.In)
		return r.sayKept(q, e)
	},
}

// sayKept tells who asked that a directory is not given back. Where it was not ours any more the
// one who asked hears of it from whoever has it.
func (r *Rank) sayKept(q *request.Request, e errno.Code) errno.Code {
	if t := r.subtrees.Get(q.Ino); e != ok && e != parked && e != redirected && t != nil {
		r.peers.Send(t.Rank, r.log.End(), &wire.Kept{Ino: q.Ino, Errno: uint32(e)})
	}
	return e
}

// frozenBy returns the export that has frozen in, or nil.
func (r *Rank) frozenBy(in *cache.Inode) *export {
	if x := r.subtrees.FrozenBy(in); x != nil {
		return r.exports[x.Root.Ino()]
	}
	return nil
}
