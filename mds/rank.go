package mds

import (
	"cmp"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/must"
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/diag"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/mds/internal/recall"
	"github.com/capstan-fs/capstan/mds/internal/recovery"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Config is what a rank is told at its start.
type Config struct {
	Rank        wire.Rank
	Instance    wire.Instance
	Incarnation journal.Incarnation // higher than any holder's before: the FSMap epoch of the assignment
	MetaPool    uint32
	DataPool    uint32
	ObjectSize  uint32     // of new files
	Create      bool       // nothing exists yet: make the journal and the root
	InoRanges   []uint64   // ranges of 2^40 numbers that this rank owns; the first is used
	Barrier     wire.Epoch // OSDMap epoch of all object operations at the start
	Epoch       wire.Epoch // FSMap epoch of the assignment: upper half of tickets (4.13)
	QuietUntil  int64      // nothing is answered before (rule LS); monotonic ns

	ValidityNs, RevokeNs int64 // V, R (4.7); 0: 15 s, 10 s
	GraceNs              int64 // G, how long a rank that was replaced may go on answering (LS); 0: 3 s
	NestLagNs            int64 // how long a directory above may count what was; 0: 1 s
	LingerNs             int64 // how long an update that was answered early may wait for others to share its journal write; 0: not at all
	SafeRideNs           int64 // how long a watermark may wait for a reply to ride on; 0: not at all

	Balance  bool  // directories go to ranks with less to do (balance.go); else it is only said what would
	FreezeNs int64 // how long a directory may stand still that the rank hands over by itself; 0: as long as it takes

	BalanceNames int     // … and names of one directory to several, when so many clients change them; 0: never
	BalanceNs    int64   // how often load is reported, and in what time it halves; 0: 10 s
	BalanceGain  float64 // how much less busy the busiest rank must become for it; 0: 0.2
	BalanceLoad  float64 // how busy it must be; 0: 0.25

	CacheBytes   int64 // what the cache may take of the heap (internal/cache); 0: 256 MiB
	MaxCaps      int   // caps of one session beyond which it is asked to trim; 0: 1 000 000
	MaxFileLocks int   // file locks held and awaited by one client; beyond it ENOLCK; 0: 100 000
	SegmentBytes int   // 0: 2 MiB
	ExportNames  int   // names below a directory that goes to another rank at once; 0: 20 000
	DirSplit     int   // names beyond which a directory, or a fragment of one, is divided; 0: 10 000
	DirMerge     int   // … and names per fragment below which two become one; 0: DirSplit / 64
	MaxSegments  int   // 0: 8
	LogLevel     LogLevel
	Wrong        wrong.Set // seeded bugs, for scoring test suites
	Faults       Fault     // rules that are switched off (tests)
	Check        bool      // walk all invariants after every step (tests)
	FlushOnly    bool      // bring the journal into the objects and stop
	InoFloor     wire.Ino  // with FlushOnly: no number below is given out any more
}

func (c *Config) fill() {
	c.ValidityNs = cmp.Or(c.ValidityNs, 15e9)
	c.RevokeNs = cmp.Or(c.RevokeNs, 10e9)
	c.GraceNs = cmp.Or(c.GraceNs, 3e9)
	c.NestLagNs = cmp.Or(c.NestLagNs, 1e9)
	c.BalanceNs = cmp.Or(c.BalanceNs, 10e9)
	c.ObjectSize = cmp.Or(c.ObjectSize, 4<<20)
	c.CacheBytes = cmp.Or(c.CacheBytes, 256<<20)
	c.MaxCaps = cmp.Or(c.MaxCaps, 1_000_000)
	c.MaxFileLocks = cmp.Or(c.MaxFileLocks, 100_000)
	c.SegmentBytes = cmp.Or(c.SegmentBytes, 2<<20)
	c.ExportNames = cmp.Or(c.ExportNames, 20_000)
	c.DirSplit = cmp.Or(c.DirSplit, 10_000)
	c.DirMerge = cmp.Or(c.DirMerge, c.DirSplit/64)
	c.MaxSegments = cmp.Or(c.MaxSegments, 8)
}

// Rank is one metadata rank. It is passive: Step is the only way in.
type Rank struct {
	cfg Config
	eff Effects
	env env.Env

	// components
	quotas   *quota.Service
	log      mdlog.Log
	store    *objio.Client
	sessions *sessions.Table
	caps     *issuer.Caps
	leases   *issuer.Leases
	recall   *recall.Recaller
	locks    *locksvc.Service
	recovery *recovery.Recovery
	peers    *output.Peers
	inos     inonum.Table
	index    *inonum.Index
	cache    *cache.Cache
	updates  *update.Journal
	frags    *dirfrag.Fragmenter
	subtrees *subtree.Table
	locator  *subtree.Locator
	replicas *replica.Manager
	stats    *rstat.Tracker
	data     purge.IO
	strays   *namespace.Strays
	cuts     *purge.Truncator
	heat     *load.Tracker
	engine   *locker.Engine

	root *cache.Inode

	migration
	explain *diag.Explainer

	earlyPeers []Event

	// sessions and requests
	requests *request.Pipeline
	guard    *guard.Guard
	names    *namespace.Tree
	txns     *crossrank.Manager
	ops      *ops.Server

	reserve reserveState
	counts  Counts
	trace   trace.Tracer
}

// Counts are totals for `capstan status` and tests.
type Counts struct {
	Requests, Entries, Fetches, Flushes, Trimmed, Purged, Strays, Crowded uint64
	Parked, Grants, Revokes, AskedAgain, Evictions, Redirects, Pacts      uint64
	Splits, Joins, MovedNames                                             uint64 // of fragments
}

// New makes a rank in its first state. Nothing happens before the first event; the shell
// sends Start first.
func New(cfg Config) *Rank {
	cfg.fill()
	r := &Rank{
		cfg:      cfg,
		env:      env.Env{Rank: cfg.Rank, Epoch: cfg.Epoch, InoRanges: cfg.InoRanges, State: clustermap.RankBoot},
		subtrees: subtree.NewTable(cfg.Rank),
	}
	r.env.Log = func(l env.Level, format string, args ...any) { r.logf(LogLevel(l), format, args...) }
	r.env.Exit = func(err error) { r.eff.Exit = err }
	r.engine = locker.New(r)
	r.initOutput()
	report := reporter{r}
	r.log.Init(mdlog.Config{Rank: cfg.Rank, Pool: cfg.MetaPool, Incarnation: cfg.Incarnation, Create: cfg.Create,
		SlowNs: cfg.RevokeNs / 4, MaxLagGraceNs: cfg.ValidityNs}, logHost{report}, r.store, &r.env.Timers)
	r.data = purge.IO{Store: r.store, Report: report}
	r.index = inonum.NewIndex(r.store, cfg.MetaPool)
	r.heat = load.New(loadHost{r})
	r.cache = cache.New(cache.Config{Rank: cfg.Rank, Pool: cfg.MetaPool, Repair: cfg.FlushOnly},
		cacheHost{report}, &r.log, r.store, r.index)
	r.cache.SetLimit(cfg.CacheBytes)
	r.updates = update.New(&r.log, r.cache, update.Hooks{Changing: func(dn *cache.Dentry) { r.stats.NoteChange(dn) },
		Submitted: func(ch *cache.Change) { r.frags.Updated(ch) }})
	r.frags = dirfrag.New(fragHost{r, r.updates, r.subtrees}, r.cache, &r.inos)
	r.locator = &subtree.Locator{Env: &r.env, Table: r.subtrees, Cache: r.cache, Index: r.index, Frags: r.frags}
	r.txns = &crossrank.Manager{}
	r.initSessions()
	r.initReplicas()
	r.initCaps()
	r.initRequests()
	r.initQuotas()
	r.initFileLocks()
	r.initMigration()
	r.initRecovery()
	r.initDiagnostics()
	r.seedBugs()
	return r
}

// State is where the rank is in its life.
func (r *Rank) State() clustermap.RankState { return r.env.State }

// Counts shows the totals.
func (r *Rank) Counts() Counts {
	c, s, f := r.counts, r.cache.Stats(), r.frags.Stats()
	sent := r.caps.Stats()
	c.Grants, c.Revokes, c.AskedAgain, c.Evictions = sent.Grants, sent.Revokes, sent.Repeats, r.sessions.Evictions()
	reqs := r.requests.Stats()
	c.Requests, c.Parked, c.Redirects, c.Crowded = reqs.Requests, reqs.Parked, reqs.Redirects, reqs.Crowded
	c.Entries, c.Pacts = r.updates.Count(), r.txns.Commits()
	c.Strays, c.Purged = r.strays.Counts()
	c.Splits, c.Joins, c.MovedNames = f.Splits, f.Merges, f.MovedNames
	c.Fetches, c.Flushes, c.Trimmed = s.Fetches, s.Flushes, s.Trimmed
	return c
}

// Step applies one event and returns what the shell must now do. The effects belong to the
// rank and are valid until the next Step.
func (r *Rank) Step(ev Event) *Effects {
	r.eff.reset()
	if ev.Now > r.env.Now {
		r.env.Now = ev.Now
	}
	if ev.Wall != (wire.Time{}) {
		r.env.Wall = ev.Wall
	}
	r.dispatch(&ev)
	r.recovery.Continue()
	r.settle()
	r.background()
	r.log.Pump(r.env.Now, r.cfg.LingerNs, r.awaited())
	r.eff.State = r.env.State
	r.armTimers()
	r.eff.NextTick = r.env.Timers.Next()
	if r.cfg.Check {
		r.mustHold()
	}
	return &r.eff
}

// armTimers sets the deadlines that follow from the state in which a step ends.
func (r *Rank) armTimers() {
	r.placer.ArmTimer()
	r.migrator.ArmTimers()
	if r.requests.Ready() > 0 {
		r.env.StepSoon()
	}
}

func (r *Rank) dispatch(ev *Event) {
	switch ev.Kind {
	case Start:
		r.recovery.Start()
	case FromSession:
		r.fromClient(ev)
	case SessionGone:
		r.sessions.Disconnected(uint64(ev.Session))
		r.recovery.Disconnected(uint64(ev.Session))
	case SessionDenied:
		if s := r.sessions.Get(uint64(ev.Session)); s != nil && r.env.State >= clustermap.RankReconnect {
			r.sessions.Evict(s, "it has no valid key")
		}
	case JournalDone:
		r.reserve.journaled(ev.LowSpace, r.env.Now)
		r.log.Written(ev.Off, r.env.Now, r.releaseOutput)
	case ObjectDone:
		r.store.Answer(ev.Token, ev.Errno, ev.Res)
	case Tick:
		r.tick()
	case Blocklisted:
		r.sessions.Blocklisted(ev.Instance, ev.Epoch)
	case Maps:
		if ev.OSDMap != nil {
			r.env.OSDMap = ev.OSDMap
		}
		r.reserve.resize(r.env.OSDMap, cmp.Or(ev.FSMap, r.env.FSMap))
		if ev.FSMap != nil {
			alone := !r.env.HadOthers()
			if r.env.FSMap = ev.FSMap; alone && r.env.HadOthers() && r.env.State == stateActive {
				r.cache.IndexDirs()
			}
			r.env.WakeMapWaiters(true)
			r.answerForStopped()
			r.replicas.MapChanged()
		}
	case FromPeer:
		r.fromPeer(ev)
	case PeerUp:
		r.quotas.PeerUp(ev.Rank)
		r.peerUp(ev.Rank)
	case Stop:
		r.stop()
	default:
		must.Holdf(false, "event of kind %d", ev.Kind)
	}
}

// background does what waits for a step to come to rest.
func (r *Rank) background() {
	r.requests.ReleaseThrottled()
	r.quotas.Run()
	r.settleIf(r.env.Active() && r.balancer.Run())
	r.runFrags()
	r.settleIf(r.env.Active() && r.distributor.Run())
	r.settleIf(r.replicas.Run())
	r.settleIf(r.env.Active() && r.distributor.ReturnIdle(r.cfg.BalanceNs, 2*uint64(r.cfg.DirSplit)))
	r.migrator.Run()
	r.settleIf(r.env.Active() && r.placer.Run())
	r.txns.Run()
	r.replayPeers()
	r.settleIf(r.env.WakeMapWaiters(false))
	if r.env.State == stateActive { // earlier, a client may still report that it has a stray open
		r.strays.Run(r.env.Now, r.inos.Next(), r.log.InFlight() == 0)
	}
	if r.cuts.Len() > 0 {
		r.cuts.Run(r.log.Durable())
		r.settle()
	}
	r.settleIf(r.stats.Run())
	r.migrator.Trim()
	r.cache.RunIndexWaits()
	r.segmentHead()
	r.log.ExpireIfDue()
	r.cache.Trim(r.requests.Crowded())
	r.cache.DropIdle()
	r.recall.Run(r.requests.Crowded())
	r.requests.AdmitWaiting()
	if r.evacuator.Needed() {
		r.retire()
	}
}

func (r *Rank) settleIf(worked bool) {
	if worked {
		r.settle()
	}
}

// awaited reports whether an effect waits for the journal.
func (r *Rank) awaited() bool {
	return r.sessions.Waiting() || r.peers.Waiting() || r.store.Waiting() || r.env.State != stateActive
}

func (r *Rank) tick() {
	r.env.Timers.Tick(r.env.Now)
	r.sessions.Tick()
	r.caps.Tick()
	r.recovery.Tick()
	r.recall.Tick()
	r.locks.Tick()
	r.guard.Tick()
	r.requests.Tick()
}

// Wake implements locker.Host: the awaited lock is held.
func (r *Rank) Wake(set *locker.LockSet) {
	switch user := set.User.(type) {
	case *request.Request:
		user.Requeue()
	case func():
		user()
	}
}
