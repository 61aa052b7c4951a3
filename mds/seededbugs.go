package mds

import (
	"cmp"
	"math"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/internal/base/wrong"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/deadlock"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/recovery"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// This file is the only place where seeded bugs enter a rank. Each replaces or wraps something that
// a component calls, so production code has no branch for it.

// seedBugs installs the bugs that Config.Faults and Config.Wrong select.
func (r *Rank) seedBugs() {
	r.seedOpBugs()
	r.seedSnapshotBugs()
	if r.cfg.Wrong != 0 {
		r.recovery.Locks = buggyLockClaims{r.locks, r.cfg.Wrong}
	}
	if r.cfg.Wrong.Has(wrong.NoDeadlock) {
		r.locks.Deadlocks.Host = noContention{r.locks.Deadlocks.Host}
	}
	for f := Fault(1); f != 0; f <<= 1 {
		if r.cfg.Faults&f != 0 {
			r.seedFault(f)
		}
	}
}

func (r *Rank) seedFault(f Fault) {
	switch f {
	// Output, caps and recovery.
	case FaultNoStamps:
		r.sessions.Journal = allDurable{}
	case FaultPeerUnstamp:
		r.peers.Journal = allDurable{}
	case FaultNoBarrier:
		r.editObjectOps(func(op *objio.Op) { op.Barrier = 0 })
	case FaultNoIndex:
		r.editObjectOps(func(op *objio.Op) {
			if strings.HasPrefix(op.Obj.Name, "index.") {
				op.Ops = slices.DeleteFunc(op.Ops, func(o wire.ObjOp) bool { return o.Kind == wire.ObjOmapSet })
			}
		})
	case FaultCopyUntold:
		r.editCapMessages(func(_ uint64, m *wire.CapGrant) { m.Shared = false })
	case FaultRevokeIdle:
		r.editCapMessages(func(client uint64, m *wire.CapGrant) {
			if in := r.cache.Inode(m.Stat.Ino); m.Op == wire.CapRevoke && in != nil && in.Caps.Get(client) != nil {
				in.Caps.Get(client).Answer(m.Stat.Cap.Seq, m.Stat.Cap.Pending)
				r.engine.Changed(in)
			}
		})
	case FaultRegionEarly:
		r.caps.Regions.Conflict = func(_, _ *caps.Region) bool { return false }
	case FaultDelegateShared:
		r.delegate.Shared = func(*cache.Dir, uint64) bool { return false }
	case FaultAsyncUncounted:
		r.stats.RecallDelegations = nil
	case FaultDoneLost:
		r.editReplay(func(e *record.Entry, _ *record.Tables) { e.Tid = 0 })
	case FaultInosLost:
		r.editReplay(func(e *record.Entry, _ *record.Tables) { e.InoEnd = 0 })
	case FaultHeadNoMoves:
		r.editReplay(func(_ *record.Entry, head *record.Tables) { head.Moves = nil })
	case FaultHeadNoParts:
		r.editReplay(func(_ *record.Entry, head *record.Tables) { head.Parts = nil })
	case FaultPartTwice:
		r.editReplay(func(e *record.Entry, _ *record.Tables) {
			e.Parts = slices.DeleteFunc(e.Parts, func(t record.Transaction) bool { return t.State == record.Finished })
		})
	case FaultGivenIgnored:
		r.recovery.Requests = renumberingReplay{r.recovery.Requests}

		// Operations and transactions.
	case FaultDecideEarly:
		r.txns.Peers = peerFilter{r.peers, func(to wire.Rank, m wire.Message) bool {
			prepare, is := m.(*wire.Prepare)
			return !is || r.txns.Handle(to, &wire.Prepared{ID: prepare.ID})
		}}
	case FaultAbortUntold:
		r.txns.Peers = peerFilter{r.peers, func(_ wire.Rank, m wire.Message) bool { return m.WireType() != wire.TDecided }}
	case FaultResolveGuess:
		r.recovery.Host = guessingResolve{recoveryHost{r}}
	case FaultLinkTwice:
		r.txns.Hooks.GainsLink = func(c *wire.InodeChange) bool { return c.Lost.None() || c.Got.At != c.Lost.At }
	case FaultPromiseFree:
		r.requests.SettleLocks = func() {
			for _, q := range r.requests.Detached() {
				if q.IsInternal() {
					q.Unlock()
				}
			}
			r.replicas.Settle()
		}

		// Replicas and statistics.
	case FaultCopyAlone:
		r.replicas.FragStats.Hooks.Clients = func(wire.Ino) []*caps.Record { return nil }
	case FaultCopyIgnored:
		r.replicas.FragStats.Hooks.FragLock = func(*subtree.Row) *locker.Lock { return nil }
	case FaultCopyOldSums:
		receive, first := r.replicas.FragStats.Hooks.Receive, map[uint64]wire.FragStat{}
		r.replicas.FragStats.Hooks.Receive = func(from wire.Rank, sender wire.Instance, m *wire.DirLock) {
			if m.Op == wire.ReplicaConfirm {
				first[m.ID] = m.Stat
			}
			m.Stat = first[m.ID]
			receive(from, sender, m)
		}
	case FaultCopyFormer:
		r.replicas.Hooks.SameReplica = func(_, _ uint64) bool { return true }
	case FaultSumsAlone:
		r.stats.Hooks.Gather = func(dir wire.Ino, _ map[wire.Rank][]wire.Ino, deadline int64, fn func()) {
			r.replicas.Rstats.Read(dir, nil, deadline, fn)
		}
	case FaultReplicaStays:
		r.replicas.Ancestors.Hooks.Lock = func(wire.Ino) *locker.Lock { return nil }
	case FaultLoanUnzoned:
		r.editMessages(func(_ uint64, m wire.Message) {
			if offer, is := m.(*wire.LoanOffer); is {
				offer.Zoned = false
			}
		})
	case FaultLoanUnnoticed:
		r.editMessages(func(_ uint64, m wire.Message) {
			if notice, is := m.(*wire.LoanNotice); is {
				notice.Seq &^= math.MaxUint32
			}
		})

		// Migration.
	case FaultServePending:
		accept := r.migrator.Hooks.Accept
		r.migrator.Hooks.Accept = func(row *subtree.Row) {
			accept(row)
			r.migrator.Handle(row.Rank, &wire.ExportEnd{Ino: row.Ino, Attempt: row.Attempt, Won: true})
		}
	case FaultNoAsk:
		r.migrator.Hooks.Unresolved = func() []wire.Rank { return nil }
	case FaultLeasesStay:
		r.migrator.Hooks.Leases = func(*cache.Dentry) []*cache.Lease { return nil }
	case FaultOldJournal:
		r.migrator.Hooks.Trim = func() journal.Pos {
			r.cache.FlushAll()
			return 0
		}
	case FaultNoGuests:
		r.migrator.Host = eagerPurges{r.migrator.Host}
	}
}

func (r *Rank) seedOpBugs() {
	if create := r.requests.Handler(wire.OpCreate); r.cfg.Wrong.Has(wrong.ExclTwice) {
		r.requests.Register(wire.OpCreate, request.Steps(func(q *request.Request) errno.Code {
			q.OpenFlags &^= ops.OpenExcl
			return create.Plan(q)
		}, create.Apply))
	}
	if rename := r.requests.Handler(wire.OpRename); r.cfg.Wrong.Has(wrong.LostRename) {
		renames := 0 // not all requests, since those that mounts send by themselves would decide
		r.requests.Register(wire.OpRename, request.Steps(rename.Plan, func(q *request.Request) errno.Code {
			renames++
			if q.In != nil && renames%2 == 0 {
				return q.ReplyInode(q.In)
			}
			return rename.Apply(q)
		}))
	}
}

// peerFilter sends the messages that pass accepts.
type peerFilter struct {
	*output.Peers
	pass func(wire.Rank, wire.Message) bool
}

func (f peerFilter) Send(to wire.Rank, after journal.Pos, m wire.Message) {
	if f.pass(to, m) {
		f.Peers.Send(to, after, m)
	}
}

type guessingResolve struct{ recoveryHost }

func (r guessingResolve) Resolve(done func()) {
	r.txns.AbortFrom(func(wire.Rank) bool { return true })
	r.recoveryHost.Resolve(done)
}

type eagerPurges struct{ migrate.Host }

func (eagerPurges) HoldPurges(*cache.Inode) {}

type allDurable struct{}

func (allDurable) Durable() journal.Pos { return math.MaxInt64 }

func (r *Rank) editObjectOps(edit func(*objio.Op)) {
	deliver := r.store.Deliver
	r.store.Deliver = func(op objio.Op) {
		edit(&op)
		deliver(op)
	}
}

func (r *Rank) editCapMessages(edit func(client uint64, m *wire.CapGrant)) {
	r.editMessages(func(client uint64, m wire.Message) {
		if grant, is := m.(*wire.CapGrant); is {
			edit(client, grant)
		}
	})
}

func (r *Rank) editMessages(edit func(client uint64, m wire.Message)) {
	deliver := r.sessions.Deliver
	r.sessions.Deliver = func(s *sessions.Session, m output.Message) {
		edit(s.ID(), m.Body)
		deliver(s, m)
	}
}

func (r *Rank) editReplay(edit func(e *record.Entry, head *record.Tables)) {
	decode := r.recovery.Decode
	r.recovery.Decode = func(b []byte) (record.Entry, error) {
		e, err := decode(b)
		edit(&e, cmp.Or(e.Tables, &record.Tables{}))
		return e, err
	}
}

type noContention struct{ deadlock.Host }

func (noContention) Files() int { return 0 }

type buggyLockClaims struct {
	recovery.Locks
	bugs wrong.Set
}

func (b buggyLockClaims) Claim(s *sessions.Session, l wire.ReconnectLock, at subtree.Place, asked int64) {
	if l.Waiting && b.bugs.Has(wrong.QueueLostOnRestart) {
		l.Lock.Ticket, asked = 0, -cmp.Or(int64(l.Lock.Ticket), math.MaxInt64/2+asked) // reverses the queue
	}
	if l.Waiting && !b.bugs.Has(wrong.WaiterLostOnRestart) || !l.Waiting && !b.bugs.Has(wrong.LockLostOnRestart) {
		b.Locks.Claim(s, l, at, asked)
	}
}

type renumberingReplay struct{ recovery.Requests }

func (r renumberingReplay) Replay(s *sessions.Session, m *wire.Request, done func()) {
	m.GivenIno = 0
	r.Requests.Replay(s, m, done)
}

func (r *Rank) seedSnapshotBugs() {
	has := func(f Fault) bool { return r.cfg.Faults&f != 0 }
	r.snaps.cut.Bugs = cut.Bugs{LastChangesUnstored: has(FaultSnapUnstored), SubtreesUnmarked: has(FaultSnapUnmarked),
		WritersGoOn: has(FaultSnapWritersGoOn), NeverThawsAlone: has(FaultSnapNeverThaws), StatsLag: has(FaultSnapStatsLag)}
	switch deliver := r.store.Deliver; {
	case has(FaultSnapTableUnread) && r.cfg.Rank != 0:
		r.snaps.load = func(next func()) { next() }
		r.snaps.adopt = func(*snaptable.Table) {}
	case has(FaultSnapPurged):
		r.store.Deliver = func(op objio.Op) {
			if op.Ops[0].Kind == wire.ObjRemove {
				op.Keep = nil
			}
			deliver(op)
		}
	case has(FaultSnapMovedOut):
		r.cache.Snapshots.Bound = func(dn *cache.Dentry) {
			if !dn.Dir().Inode().IsSystem() {
				dn.Inode().Rec.SetMarks(nil)
			}
		}
	case has(FaultSnapUntrimmed) && r.cfg.Rank == 0:
		r.snaps.admin.Sweeper.Pools = func() []uint32 { return []uint32{r.cfg.DataPool} }
	}
}
