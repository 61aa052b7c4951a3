package migrate

import (
	"slices"

	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// Phase is how far an export has come.
type Phase uint8

// The phases, in order.
const (
	None Phase = iota
	Reading
	Recalling // idle caps and leases
	Flushing
	Draining // frozen from here on
	Trimming
	Ready
	Offered
	Answered
)

// export is one attempt to export a subtree.
type export struct {
	*Migrator
	subtree.Export
	q       request.Ref
	options Options
	pin     int32 // that the importer sets
	phase   Phase
	timer   timer.Timer
	bounds  []*cache.Dentry // of nested subtrees
	inner   *export         // in the subtree, which has to end before the freeze
	trimDue bool            // at the end of the step
	trimTo  journal.Pos

	alone          bool         // only the root is flushed; see unfilled.go
	earlierFlushes []*cache.Dir // that it then waits for

	slowness float64 // of the rank, before the export added to its work

	reader  reader
	pieces  pieces
	precopy precopy

	// From the freeze on.
	attempt             uint64
	path                string
	frozenAt, offeredAt int64
	queueNs             int64 // how long messages waited at the rank before the freeze
	late                bool
	fragOf              *cache.Dir      // FragOf at the time of the freeze
	busy                []*cache.Inode  // may still be in use
	leased              []*cache.Dentry // may still have leases
	lockClients         []uint64
	claims              []byte // of evicted sessions, for the offer
	refusal             errno.Code
}

// Phase returns the phase of the export with this root.
func (m *Migrator) Phase(root wire.Ino) Phase {
	if x := m.exports[root]; x != nil {
		return x.phase
	}
	return None
}

// Frozen reports whether an export has frozen its subtree.
func (m *Migrator) Frozen() bool {
	for _, x := range m.exports {
		if x.phase >= Draining {
			return true
		}
	}
	return false
}

// drivenBy returns the export of the inode that q addresses if q drives it, or nil.
func (m *Migrator) drivenBy(q *request.Request) *export {
	if x := m.exports[q.Ino]; x != nil && x.Req == q.ID() {
		return x
	}
	return nil
}

// Target returns the importer of the export that q drives, or NoRank.
func (m *Migrator) Target(q *request.Request) wire.Rank {
	if x := m.drivenBy(q); x != nil {
		return x.To
	}
	return wire.NoRank
}

// Cancel ends the export that q drives, if any.
func (m *Migrator) Cancel(q *request.Request) {
	if x := m.drivenBy(q); x != nil {
		x.cancel()
	}
}

// mayImport reports whether a rank may be given in. A retiring rank takes only what it has the
// dentry of: it recalls that to remove it, and cannot stop before.
func (m *Migrator) mayImport(in *cache.Inode, to wire.Rank) bool {
	row := m.Subtrees.Get(in.Ino())
	return m.Env.InService(to) || row.Is(record.Imported) && row.Rank == to && m.Env.Wanted(to)
}

// Plan is the plan of a request that exports q.In. It succeeds once the subtree is frozen.
func (m *Migrator) Plan(q *request.Request, to wire.Rank, pin int32, options Options) errno.Code {
	if m.Phase(q.Ino) < Draining {
		if e := q.RecallAround(q.In); e != errno.OK {
			return e
		}
	}
	if q.In.IsDir() {
		if _, e := q.Fetch(q.In); e != errno.OK {
			return e
		}
	}
	if row := m.Subtrees.Get(q.Ino); row != nil && m.Subtrees.Apart(row) {
		m.Cancel(q) // its dentry has come here meanwhile, and the rejoin waits for this export
		return q.AwaitImport(row)
	}
	if e := m.planFrag(q, q.In); e != errno.OK {
		return e
	}
	if x := m.drivenBy(q); x != nil && (x.To != to || x.pin != pin || x.late && !x.hasBudget()) {
		x.cancel() // the dentry has changed its rank, or waiting requests get a turn
	}
	x := m.exports[q.Ino]
	switch {
	case to == m.Env.Rank:
	case !m.mayImport(q.In, to):
		return errno.EINVAL
	case !m.Env.PeerActive(to) && (x == nil || x.pieces.peerDown):
		m.Env.OnNextMap(m.Env.Now+env.MapTimeoutNs, q.Waker()) // the kernel turns EAGAIN into EOPNOTSUPP
		request.State[awaited](q).on = waits.Rank(to, "to be active again")
		return q.Park(whyPeerDown)
	}
	if x == nil {
		if !options.Balancing {
			m.Host.StopDistributing(q.Ino)
		}
		x = &export{Migrator: m, q: q.Ref(), options: options, pin: pin}
		x.slowness = slownessOf(m.Load.RequestNs(m.Env.Now))
		x.Export = subtree.Export{Root: q.In, To: to, Req: q.ID()}
		x.restart(0)
		m.exports[q.Ino], m.byRoot = x, nil
		m.Subtrees.BeginExport(&x.Export)
	}
	if x.Req != q.ID() {
		return q.AwaitExport(&x.Export)
	}
	if e := x.prepare(); e != errno.OK {
		return e
	}
	q.XLockAll(q.In)
	m.Ancestors.LockBelow(&q.Locks, q.In)
	return errno.OK
}

// prepare runs the phases that need no locks.
func (x *export) prepare() errno.Code {
	if x.pieces.running > 0 {
		return x.q.Park(whyPieces)
	}
	x.pieces.peerDown = false
	switch x.phase {
	case Reading:
		if e := x.read(); e != errno.OK {
			return e
		}
		if e := x.beginPrecopy(); e != errno.OK {
			return e
		}
		fallthrough
	case Recalling:
		if !x.recallIdle() {
			return x.q.Park("caps that nobody uses come back")
		}
		if x.needsAnotherRound() {
			x.q.Requeue()
			return x.q.Park("caps that nobody uses come back")
		}
		x.phase, x.trimDue = Flushing, x.trimDue || !x.isSmall()
		fallthrough
	case Flushing:
		if x.trimDue || !x.trimmed() && x.Env.Now < x.deadline() {
			return x.q.Park(whyFlush)
		}
		if x.FileLocks.AwaitImports(x.q.Request) { // some may be in this subtree
			return errno.Parked
		}
		if x.AfterCut != nil && x.AfterCut(x.q.Waker()) {
			return x.q.Park("a snapshot is being taken")
		}
		return x.freeze()
	}
	if x.late {
		x.Counts.GaveUp++
		return errno.ETIMEDOUT
	}
	return errno.OK
}

// Apply follows Plan. It succeeds once the entry at q.Pos has committed the export.
func (m *Migrator) Apply(q *request.Request) errno.Code {
	x := m.exports[q.Ino]
	inodes, e := x.quiesce()
	switch {
	case e != errno.OK:
		return e
	case x.phase == Ready:
		x.phase, x.offeredAt = Offered, m.Env.Now
		x.claims = m.Sessions.Absences.Export(inodes)
		x.offer()
		fallthrough
	case x.phase == Offered:
		return q.ParkLocked("another rank is asked to take the directory")
	case x.refusal == errno.ESTALE && m.Subtrees.Get(q.Ino) != nil:
		return x.followDentry()
	case x.refusal == errno.OK:
		x.commit(inodes)
	}
	return x.refusal
}

// row returns the row that commits the export. It is Named unless the subtree returns to the rank
// of its dentry, or is a file.
func (x *export) row() record.Subtree {
	rec := record.Subtree{Ino: x.Root.Ino(), State: record.Exported, Rank: x.To, Attempt: x.attempt}
	if old := x.Subtrees.Get(rec.Ino); old != nil {
		rec.Parent, rec.Name, rec.Path = old.Parent, old.Name, old.Path
		return rec
	}
	rec.Parent, rec.Name = x.Root.Parent().Ino(), x.Root.Primary().Name()
	rec.Path, rec.Named = x.Ancestors.Path(x.Root), x.Root.IsDir()
	return rec
}

func (x *export) offer() {
	in, row := x.Root, x.row()
	msg := &wire.Export{Ino: in.Ino(), Attempt: x.attempt, Pin: x.pin, Back: x.Subtrees.Get(in.Ino()) != nil,
		Parent: x.Subtrees.KnownDir(row.Parent), Name: row.Name, Path: row.Path,
		Lockers: x.lockClients, Bounds: x.describeBounds(),
		Barrier: x.Caps.Store.Barrier(), Claims: x.claims, LockTicket: x.FileLocks.Graph.LastTicket()}
	if in.IsDir() {
		header := *in.Dir().Stored()
		if d := x.FragOf(); d != nil {
			replica.Inherit(in, d.Inode())
			subtree.SetFragEnd(in, d.FragRange(d.FragAfter(in.Primary().Cookie())-1).To)
			// The newest mtime of all fragments counts, and utimes may lower that of d.
			header.Of, header.Mtime, header.Ctime = 0, replica.Never, d.Header.Ctime
		}
		msg.Header = header.Append(nil)
	}
	x.Caps.Cover.Stamp(in)
	msg.Dentry = in.Primary().Encode()
	x.send(x.To, msg)
}

func (m *Migrator) onAnswer(from wire.Rank, msg *wire.Imported) {
	x := m.exports[msg.Ino]
	if x == nil || x.attempt != msg.Attempt || x.To != from || x.phase < Offered {
		m.repeatOutcome(from, msg.Ino, msg.Attempt) // cancelled, or from before a failover
		return
	}
	x.phase, x.refusal = Answered, errno.Code(msg.Errno)
	if x.q.Alive() {
		x.q.Requeue()
	}
}

// commit journals the new row, and that the root's primary dentry is gone, in one entry. Caps end
// with it, and their clients ask the importer for new ones.
func (x *export) commit(inodes []*cache.Inode) {
	q, root, dn, row := x.q, x.Root, x.Root.Primary(), x.row()
	x.Stats.Forget(root.Ino())
	ent := x.Updates.Begin()
	x.Stats.Count(dn, -1)
	counted := root.Rec.Rstat()
	if d := x.FragOf(); d != nil {
		counted = subtractFrag(d, root.Dir())
	}
	x.Cache.Unbind(dn)
	x.Cache.Hide(root)
	x.exported = append(x.exported, root)
	if row.Named {
		x.Cache.BindRemote(dn, &record.Dentry{Kind: record.Remote, Ino: row.Ino, Type: record.ModeDir, Nest: &counted})
		x.Stats.Count(dn, +1)
	}
	ent.AddDentry(dn)
	x.Subtrees.Journal(&ent.Update, row)
	for _, bound := range x.bounds {
		x.Subtrees.Replace(&ent.Update, record.Subtree{Ino: bound.Ino()})
	}
	if row.Named {
		q.Commit(ent, row.Ino)
	} else {
		q.Pos = x.Updates.Submit(ent) // a client's request is not complete, but redirected
	}
	notices := issuer.ExportNotices{}
	for _, in := range slices.Backward(inodes) {
		x.FileLocks.Exported(in, x.To, q.Pos)
		x.Caps.Export(in, notices)
		if in != root {
			x.Cache.Forget(in)
		}
	}
	x.Caps.SendExports(notices, x.To, q.Pos)
	x.Peers.Send(x.To, q.Pos, x.Subtrees.Outcome(x.Subtrees.Get(row.Ino)))
	x.Counts.Moved++
	x.end(true)
}

func (x *export) cancel() {
	if x.attempt != 0 {
		x.Peers.Send(x.To, 0, &wire.ExportEnd{Ino: x.Root.Ino(), Attempt: x.attempt})
	}
	x.end(false)
}

func (x *export) end(committed bool) {
	delete(x.exports, x.Root.Ino())
	x.byRoot = nil
	x.Subtrees.EndExport(&x.Export)
	x.Env.Timers.Stop(&x.timer)
	x.Root.Freezing = false
	if x.Root.Frozen {
		x.thaw(committed)
	}
	x.Caps.Refresh(x.Root)
	x.Wake()
}

func committed(row *subtree.Row, to wire.Rank, attempt uint64) bool {
	return row.Is(record.Exported) && row.Rank == to && row.Attempt == attempt
}

// repeatOutcome answers from the table (XP2). An attempt in progress announces its own end.
func (m *Migrator) repeatOutcome(to wire.Rank, ino wire.Ino, attempt uint64) {
	if x := m.exports[ino]; x == nil || x.attempt != attempt {
		m.send(to, &wire.ExportEnd{Ino: ino, Attempt: attempt, Won: committed(m.Subtrees.Get(ino), to, attempt)})
	}
}

// announce sends an exported row to its rank, unless that has acknowledged it.
func (m *Migrator) announce(row *subtree.Row) {
	if row.Is(record.Exported) && !row.Acknowledged {
		m.send(row.Rank, m.Subtrees.Outcome(row))
	}
}

// acknowledged drops a row without a dentry, since the index leads to the importer from here on.
func (m *Migrator) acknowledged(row *subtree.Row) {
	row.Acknowledged = true
	if !row.Named {
		m.journalRow(record.Subtree{Ino: row.Ino})
		row.Wake()
	}
}
