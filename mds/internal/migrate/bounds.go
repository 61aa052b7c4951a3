package migrate

import (
	"fmt"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// A bound is a nested subtree. It stays with its rank K while its dentry moves from X to I:
//
//	X   Exported to K    ⟶  no row            in the commit
//	I   no row           ⟶  Exported to K     in the entry that installs the root
//	K   Imported from X  ⟶  Imported from I   when I announces it
//
// A freeze waits until all bounds are acknowledged, and none changes during it, so K is at most one
// change behind. If K is I, the row says Imported from I until rejoin has linked inode and dentry.

func (x *export) describeBounds() (bounds []wire.Bound) {
	for _, dn := range x.bounds {
		row, parent := x.Subtrees.Get(dn.Ino()), dn.Parent().Ino()
		if dn.Dir().Inode() == x.Root { // a fragment is a directory of its own, unless it is returning
			parent = x.Subtrees.KnownIno(x.Root)
		}
		bounds = append(bounds, wire.Bound{Ino: row.Ino, Rank: row.Rank, Attempt: max(row.Attempt+1, x.attempt),
			Parent: parent, Name: row.Name, Path: row.Path})
	}
	return bounds
}

func boundRow(b wire.Bound) record.Subtree {
	return record.Subtree{Ino: b.Ino, State: record.Exported, Rank: b.Rank, Attempt: b.Attempt,
		Named: true, Parent: b.Parent, Name: b.Name, Path: b.Path}
}

// submitWithBounds adds the rows of an import's bounds to its entry, and tells their ranks.
func (m *Migrator) submitWithBounds(ent *update.Entry, bounds []wire.Bound) journal.Pos {
	for _, b := range bounds {
		switch row := m.Subtrees.Get(b.Ino); {
		case b.Rank != m.Env.Rank:
			m.Subtrees.Replace(&ent.Update, boundRow(b))
		case row.Is(record.Imported):
			m.Stats.Forget(b.Ino)
			rec := row.Subtree
			rec.Rank, rec.Attempt, rec.Parent = b.Rank, b.Attempt, b.Parent
			m.Subtrees.Replace(&ent.Update, rec)
		default:
			m.Env.Fail(fmt.Errorf("mds: imported the dentry of %v (%s), which should be here but is not", b.Ino, b.Path))
		}
	}
	pos := m.Updates.Submit(ent)
	for _, b := range bounds {
		m.announce(m.Subtrees.Get(b.Ino))
		m.rejoinIfApart(m.Subtrees.Get(b.Ino))
	}
	return pos
}

// followDentry retries a return to the rank of the dentry, after that rank has exported the dentry.
// Its new rank will soon announce itself.
func (x *export) followDentry() errno.Code {
	const maxRetries = 20
	type retries int
	q, row, n := x.q, x.Subtrees.Get(x.Root.Ino()), request.State[retries](x.q.Request)
	_, isMove := q.Handler.(*move)
	if *n++; isMove || *n > maxRetries {
		return errno.EBUSY
	}
	x.cancel()
	if row.Rank != x.To {
		q.Requeue()
		return q.Park(request.WaitImport)
	}
	x.Env.OnNextMap(x.Env.Now+env.MapTimeoutNs, q.Waker())
	return q.AwaitImport(row)
}

// Resume continues the rejoins that a failover interrupted.
func (m *Migrator) Resume() {
	for _, row := range m.Subtrees.Sorted() {
		m.rejoinIfApart(row)
	}
}

func (m *Migrator) rejoinIfApart(row *subtree.Row) {
	if m.Subtrees.Apart(row) {
		m.Internal("unite", row.Ino, rejoin{m}).Requeue()
	}
}

// rejoin moves a subtree's root from the links directory into its dentry.
type rejoin struct{ *Migrator }

func (m rejoin) Plan(q *request.Request) errno.Code {
	row := m.Subtrees.Get(q.Ino)
	if !m.Subtrees.Apart(row) {
		return errno.ESTALE
	}
	q.MustSucceed = true
	e := m.plan(q, row)
	if e != errno.OK && e != errno.Parked {
		m.Env.Fail(fmt.Errorf("mds: link %v into %v/%q: errno %d", row.Ino, row.Parent, row.Name, e))
	}
	return e
}

func (m rejoin) plan(q *request.Request, row *subtree.Row) (e errno.Code) {
	if q.In, e = q.Inode(row.Ino); e != errno.OK {
		return e
	}
	parent, e := q.Dir(row.Parent)
	if e != errno.OK {
		return e
	}
	if row.ImportedFrag() {
		q.Dn, e = m.planRejoinFrag(q, parent, row.Name)
	} else {
		q.Dn, e = q.Lookup(parent, row.Name)
	}
	if e != errno.OK {
		return e
	}
	q.Disown()
	q.Locks.X(&q.Dn.Lock[0])
	q.Locks.X(&q.PinDentry(q.In.Primary()).Lock[0])
	return q.FetchHeader(q.In)
}

func (m rejoin) Apply(q *request.Request) errno.Code {
	in, dn := q.In, q.Dn
	if !dn.IsForeignDir() || dn.Ino() != in.Ino() || !in.Container().Ino().IsLinksDir() {
		m.Env.Fail(fmt.Errorf("mds: link %v into %v: that links to %v", in, dn, dn.Ino()))
		return errno.EIO
	}
	ent := m.Updates.Begin()
	m.Names.RemovePrimary(ent, in)
	if dn.IsFrag() {
		m.rejoinFrag(ent, dn, in)
		return errno.OK
	}
	m.Stats.Returning(dn, in.Dir().Outward())
	m.makePrimary(ent, dn, in)
	m.Rejoined(ent, in)
	m.Stats.MarkDirty(in)
	ent.AddHeader(in.Dir()) // so that a replay finds its statistics dirty
	m.Updates.Submit(ent)
	return errno.OK
}

// Rejoined removes the row, if any, of a directory that has become part of a local subtree.
func (m *Migrator) Rejoined(ent *update.Entry, in *cache.Inode) {
	if m.Subtrees.Get(in.Ino()) != nil {
		m.Stats.Rejoined(in)
		m.Subtrees.Replace(&ent.Update, record.Subtree{Ino: in.Ino()})
	}
}
