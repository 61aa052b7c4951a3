package mds

import (
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/audit"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/delegate"
	"github.com/capstan-fs/capstan/mds/internal/diag"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/distribute"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
	"github.com/capstan-fs/capstan/mds/internal/losses"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/migrate"
	"github.com/capstan-fs/capstan/mds/internal/mover"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/placement"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/mds/internal/readreplica"
	"github.com/capstan-fs/capstan/mds/internal/rebalance"
	"github.com/capstan-fs/capstan/mds/internal/recall"
	"github.com/capstan-fs/capstan/mds/internal/recovery"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/retire"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/standby"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/mds/internal/watches"
	"github.com/capstan-fs/capstan/wire"
)

// Rank is one metadata rank. It is passive: Step is the only way in.
type Rank struct {
	cfg   Config
	eff   Effects
	env   env.Env
	trace trace.Tracer

	// storage
	log         mdlog.Log
	store       *objio.Client
	data        purge.IO
	inos        inonum.Table
	index       *inonum.Index
	damageRound timer.Timer
	preserving  preservation

	// metadata
	cache   *cache.Cache
	updates *update.Journal
	frags   *dirfrag.Fragmenter
	heat    *load.Tracker
	engine  *locker.Engine

	// other ranks
	peers      *output.Peers
	earlyPeers []Event // their messages that wait for recovery
	subtrees   *subtree.Table
	locator    *subtree.Locator
	replicas   *replica.Manager
	stats      *rstat.Tracker
	// migration
	migrator    *migrate.Migrator
	distributor *distribute.Distributor
	placer      *placement.Placer
	balancer    *rebalance.Driver
	evacuator   *retire.Evacuator // clients
	sessions    *sessions.Table
	caps        *issuer.Caps
	leases      *issuer.Leases
	recall      *recall.Recaller
	locks       *locksvc.Service
	quotas      *quota.Service
	losses      *losses.Reporter

	// requests
	requests  *request.Pipeline
	guard     *guard.Guard
	names     *namespace.Tree
	strays    *namespace.Strays
	truncator *purge.Truncator
	mover     *mover.Mover
	txns      *crossrank.Manager
	ops       *ops.Server
	delegate  *delegate.Service

	readReplicas *readreplica.Service
	watches      *watches.Service
	audit        *audit.Recorder

	recovery *recovery.Recovery
	explain  *diag.Explainer
	snaps    snapshots
}

// New makes a rank in its first state. Nothing happens before the first event; the shell
// sends Start first.
func New(cfg Config) *Rank { return newRank(cfg, standby.Handover{}) }

func newRank(cfg Config, warm standby.Handover) *Rank {
	cfg.fill()
	r := &Rank{
		cfg: cfg,
		env: env.Env{Rank: cfg.Rank, Epoch: cfg.Epoch, InoRanges: cfg.InoRanges, State: clustermap.RankBoot},
	}
	r.subtrees = subtree.NewTable(&r.env)
	r.subtrees.Shortcuts.Eager = cfg.Check
	r.env.Log = r.logf
	r.env.Exit = func(err error) { r.eff.Exit = err }
	r.engine = locker.New(r)
	r.initOutput()
	r.initMetadata(cfg, warm.Cache)
	r.txns = &crossrank.Manager{} // initRequests completes it
	r.initSessions()
	r.initReplicas()
	r.initLosses()
	r.initCaps()
	r.initRequests()
	r.initDelegations()
	r.initQuotas()
	r.initFileLocks()
	r.initMigration()
	r.initSnapshots()
	r.initRecovery()
	r.recovery.Followed, r.recovery.Applied = warm.Segments, warm.Applied
	r.initChanges()
	r.initDiagnostics()
	r.seedBugs()
	return r
}

func (r *Rank) initMetadata(cfg Config, warm *cache.Cache) {
	r.log.Init(mdlog.Config{Rank: cfg.Rank, Pool: cfg.MetaPool, Incarnation: cfg.Incarnation, Create: cfg.Create,
		Revived:  cfg.Rejected == clustermap.RejectedMetadata,
		Limits:   mdlog.Limits{SegmentBytes: cfg.SegmentBytes, Segments: cfg.MaxSegments},
		MaxBytes: cfg.budget().JournalBytes(), SlowNs: cfg.RevokeNs / 4, MaxLagGraceNs: cfg.ValidityNs}, &r.env, logHost{r}, r.store)
	r.data = purge.IO{Store: r.store, Env: &r.env}
	r.index = inonum.NewIndex(r.store, cfg.MetaPool)
	r.heat = load.New(loadHost{r})
	if r.cache = warm; warm != nil {
		warm.Attach(&r.env, cacheHost{r}, &r.log, r.store, r.index)
	} else {
		r.cache = cache.New(cache.Config{Rank: cfg.Rank, Pool: cfg.MetaPool, Repair: cfg.FlushOnly},
			&r.env, cacheHost{r}, &r.log, r.store, r.index)
	}
	r.cache.SetFlushPiece(cfg.DirSplit / 64)
	r.cache.SetLimit(cfg.CacheBytes)
	changing := func(e *update.Entry, dn *cache.Dentry) {
		r.subtrees.Shortcuts.Changed(dn.Ino())
		r.stats.NoteChange(e, dn)
	}
	r.updates = update.New(&r.log, r.cache, update.Hooks{Changing: changing, Submitting: r.noteChanges,
		Submitted: func(ch *cache.Change) { r.frags.Updated(ch) }})
	r.cache.Rejournal = r.rejournal
	r.frags = dirfrag.New(&r.env, fragHost{r, r.updates, r.subtrees}, r.cache, &r.inos)
	r.locator = &subtree.Locator{Env: &r.env, Subtrees: r.subtrees, Cache: r.cache, Index: r.index, Frags: r.frags}
}

// State is where the rank is in its life.
func (r *Rank) State() clustermap.RankState { return r.env.State }

// FSEpoch is that of the FSMap by which the rank works, or 0.
func (r *Rank) FSEpoch() wire.Epoch {
	if r.env.FSMap == nil {
		return 0
	}
	return r.env.FSMap.Epoch
}
