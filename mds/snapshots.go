package mds

import (
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/cover"
	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/holds"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/snapadmin"
	"github.com/capstan-fs/capstan/mds/internal/snapread"
	"github.com/capstan-fs/capstan/mds/internal/snaptable"
	"github.com/capstan-fs/capstan/mds/internal/snaptrim"
	"github.com/capstan-fs/capstan/mds/internal/snapvisit"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// snapshots are the components of that feature.
type snapshots struct {
	cover *cover.Cover
	cut   *cut.Participant
	ahead *cut.WriteAhead
	admin *snapadmin.Manager // nil except at rank 0
	load  func(next func())
	adopt func(*snaptable.Table) // takes a standby's copy
}

func (r *Rank) initSnapshots() {
	table := &snaptable.Table{Changed: r.subtrees.Shortcuts.Forget}
	c := &cover.Cover{Table: table, Cache: r.cache, Subtrees: r.subtrees}
	p := &cut.Participant{Pipeline: r.requests, Cover: c, Object: snaptable.Object{Store: r.store, Pool: r.cfg.MetaPool, RowsOnly: r.cfg.Rank != 0},
		Peers: r.peers, Ancestors: &r.replicas.Ancestors, Stats: r.stats, Exporting: r.migrator.Frozen, Coordinating: r.txns.Coordinating}
	p.Visitor = &snapvisit.Visitor{Locator: r.locator, Log: &r.log, Ancestors: p.Ancestors, Stats: r.stats, Quotas: r.quotas}
	r.snaps = snapshots{cover: c, cut: p, ahead: &cut.WriteAhead{Env: &r.env, Cache: r.cache, Log: &r.log}}
	r.snaps.adopt = table.Adopt
	r.snaps.load = func(next func()) {
		p.ReadTable(func() {
			c.Replaying()
			next()
		})
	}
	r.caps.Cover, r.store.Keep, r.migrator.AfterCut = c, c.KeepObject, p.AfterCut
	r.cache.Snapshots = cache.SnapshotHooks{Unbinding: c.Unbinding, Bound: c.Bound, StoringLinked: c.Storing}
	r.subtrees.Shortcuts.HasSnapshots = func(dir wire.Ino) bool { return len(table.Rows(dir)) > 0 }
	r.stats.InSnapshots = func(in *cache.Inode) bool { return c.Keep(in) != nil }
	r.strays.Holds = &holds.Holds{Env: &r.env, Store: r.store, Cover: c, Pool: r.cfg.MetaPool}

	reader := &snapread.Reader{ReadAt: r.store.ReadAt, Table: table, Pool: r.cfg.MetaPool, Layouts: r.ops.Layouts,
		Ranks: func() int { return len(r.env.FSMap.Ranks) }}
	r.requests.Register(wire.OpSnapRead, request.Deferred(func(q *request.Request, done func(errno.Code, wire.SnapReply)) {
		reader.Read(q.Snap, q.Session.Policy, done)
	}).Op(request.WaitDir))
	if r.cfg.Rank == 0 {
		pools := func() []uint32 { return append(r.env.FSMap.DataPools(), r.cfg.MetaPool) }
		r.snaps.admin = &snapadmin.Manager{Env: &r.env, Table: table, Leader: &cut.Leader{Own: p}, Holds: r.strays.Holds,
			Sweeper: &snaptrim.Sweeper{Env: &r.env, Store: r.store, Table: table, Pools: pools},
			Allow:   func() { r.eff.AllowSnapshots = true }, GraceNs: 2 * r.cfg.ValidityNs,
			Report: func(text string) { r.eff.Events = append(r.eff.Events, text) }, RootOnly: r.cfg.RootSnapshotsOnly}
		r.quotas.Changed = r.snaps.admin.QuotasChanged
		r.snaps.admin.Register(r.requests)
	}
}

// start begins recovery, whose flushes must know the snapshots.
func (r *Rank) start() {
	if r.env.FSMap != nil && r.env.FSMap.Snapshots {
		r.recovery.StartAfter(r.snaps.load)
	} else {
		r.recovery.Start()
	}
}

// StoreDirs makes the next steps store the changed directories that would otherwise be stored once they have
// rested. It returns how many are left.
func (r *Rank) StoreDirs() int {
	if !r.storesAhead() {
		return 0
	}
	return r.snaps.ahead.Hurry()
}

func (r *Rank) storesAhead() bool {
	return r.env.Active() && r.env.FSMap != nil && r.env.FSMap.Snapshots
}

func (r *Rank) runSnapshots() {
	if r.storesAhead() {
		r.snaps.ahead.Run()
	}
	for again := true; again; {
		r.settleIf(r.snaps.cut.Run())
		admin := r.snaps.admin
		if admin == nil || !r.env.Active() {
			return
		}
		admin.Run()
		again = admin.Leader.Run()
		r.settleIf(again || r.requests.Ready() > 0)
	}
}

// handle reports whether a message of another rank was about snapshots.
func (s *snapshots) handle(from wire.Rank, msg wire.Message) bool {
	switch m := msg.(type) {
	case *wire.SnapRound:
		s.cut.OnRound(m)
	case *wire.SnapLock:
		s.cut.OnLock(from, m)
	case *wire.SnapAnswer:
		if s.admin != nil {
			s.admin.Leader.OnAnswer(from, m)
		}
	default:
		return false
	}
	return true
}

func (s *snapshots) peerUp(rank wire.Rank) {
	if s.admin != nil {
		s.admin.Leader.PeerUp(rank)
	} else if rank == 0 {
		s.cut.Resend()
	}
}

// blockers explains the waits of requests for snapshots, and for isnap.
func (s *snapshots) blockers(q *request.Request) []waits.Blocker {
	if l := q.WaitingOn(); l != nil && l.Type() == locker.ISnap {
		return s.cut.Blockers()
	} else if s.admin != nil {
		return s.admin.Blockers(q)
	}
	return nil
}
