package mds

import (
	"cmp"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// Step applies one event and returns what the shell must now do. The effects belong to the
// rank and are valid until the next Step.
func (r *Rank) Step(ev Event) *Effects {
	r.eff.reset()
	r.env.BeginStep()
	r.env.Work(1)
	r.env.Advance(ev.Now, ev.LagNs)
	if ev.Wall != (wire.Time{}) {
		r.env.Wall = ev.Wall
		r.env.WallAgreed = ev.WallAgreed
	}
	if ev.Muted {
		r.env.MutedAt = r.env.Now
	}
	r.heat.EndStep(r.env.Now, ev.LastStepNs, ev.BusyNs)
	r.dispatch(&ev)
	r.recovery.Continue()
	r.settle()
	r.background()
	if !ev.More {
		r.log.Pump(r.cfg.LingerNs, r.awaited())
	}
	r.eff.State = r.env.State
	r.armTimers()
	r.eff.NextTick = r.env.Timers.Next()
	r.eff.Work = r.env.StepWork()
	if r.cfg.Check {
		r.mustHold()
	}
	return &r.eff
}

func (r *Rank) dispatch(ev *Event) {
	switch ev.Kind {
	case Start:
		r.start()
	case FromSession:
		r.receive(ev)
	case SessionGone:
		r.sessions.Disconnected(uint64(ev.Session))
		r.recovery.Disconnected(uint64(ev.Session))
	case SessionDenied:
		if s := r.sessions.Get(uint64(ev.Session)); s != nil && r.env.State >= clustermap.RankReconnect {
			r.sessions.Evict(s, "it has no valid key")
		}
	case JournalDone:
		r.log.Written(ev.Off, ev.LowSpace, r.releaseOutput)
	case ObjectDone:
		r.store.Answer(ev.Token, ev.Errno, ev.Res)
	case Tick:
		r.tick()
	case Blocklisted:
		r.sessions.Blocklisted(ev.Instance, ev.Epoch)
		r.mover.Fenced(ev.Instance)
	case Maps:
		r.onMaps(ev.OSDMap, ev.FSMap)
	case FromPeer:
		r.fromPeer(ev)
	case PeerUp:
		r.quotas.PeerUp(ev.Rank)
		r.peerUp(ev.Rank)
	case Upgraded:
		r.stats.MixedFormats = false
		r.ops.Layouts.InlineLimit = min(r.cfg.InlineMax, wire.MaxInlineBytes)
	case SnapshotsRefused:
		r.snaps.admin.Refused(ev.Reason)
	case Damaged:
		r.preserve(ev.Dirs)
	case Repaired:
		r.repaired(ev.Dirs)
	case Stop:
		r.stop()
	default:
		must.Holdf(false, "event of kind %d", ev.Kind)
	}
}

func (r *Rank) tick() {
	r.env.Timers.Tick(r.env.Now)
	if r.env.State != clustermap.RankStopped {
		r.env.RunJobs()
	}
	r.sessions.Tick()
	r.caps.Tick()
	r.recovery.Tick()
	r.recall.Tick()
	r.locks.Tick()
	r.guard.Tick()
	r.requests.Tick()
}

// onMaps takes new maps, either of which may be nil.
func (r *Rank) onMaps(osds *clustermap.OSDMap, fs *clustermap.FSMap) {
	alone := !r.env.HadOthers()
	r.env.OSDMap, r.env.FSMap = cmp.Or(osds, r.env.OSDMap), cmp.Or(fs, r.env.FSMap)
	if osds != nil {
		r.env.FindAwaitedOSD(r.cfg.MetaPool)
		r.sessions.EvictBlocklisted()
		r.avoidNumbersOfNewerCopies()
		r.log.ExpireSoon() // it may have grown while the metadata was unconfirmed
		r.strays.MapChanged()
		r.caps.Sizes.MapChanged()
	}
	r.log.Resize(r.env.OSDMap, r.env.FSMap)
	if fs == nil {
		return
	}
	if alone && r.env.HadOthers() && r.env.Active() {
		r.cache.IndexDirs()
	}
	r.env.WakeMapWaiters(true)
	r.answerForStopped()
	r.replicas.MapChanged()
}

// background gives each component a turn once the requests have come to rest. The order is fixed:
// what changes the namespace, then its statistics, then the journal and the cache.
func (r *Rank) background() {
	r.runDamage()
	r.runPreservation()
	r.delegate.Run()
	r.readReplicas.Run()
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
	if r.env.Active() { // earlier, a client may still report that it has a stray open
		r.strays.Run(r.inos.Next(), r.log.InFlight() == 0 && !r.log.Deferring())
	}
	if r.truncator.Len() > 0 {
		r.truncator.Run(r.log.Durable())
		r.settle()
	}
	r.mover.Run()
	r.quotas.Census.Run()
	r.settleIf(r.stats.Run())
	r.runSnapshots()
	r.migrator.Trim()
	r.cache.RunIndexWaits()
	r.runChanges()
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

func (r *Rank) settle() { r.requests.Settle() }

func (r *Rank) settleIf(worked bool) {
	if worked {
		r.settle()
	}
}

// armTimers sets the deadlines that follow from the state in which a step ends.
func (r *Rank) armTimers() {
	r.placer.ArmTimer()
	r.migrator.ArmTimers()
	if r.requests.Ready() > 0 {
		r.env.StepSoon()
	}
}

// mustHold walks the invariants beside each structure. Tests run it after every step.
func (r *Rank) mustHold() {
	must.Holdf(!r.updates.Busy(), "an entry was begun and not submitted")
	must.Holdf(r.requests.Ready() == 0 || r.eff.Work >= request.SettleWork,
		"requests are ready after a step: %d", r.requests.Ready())
	must.Holdf(r.snaps.cut.Overdue() == 0, "SN8: a snapshot has frozen the rank for longer than its budget")
	r.caps.Check()
	r.subtrees.Check(r.cache)
	recovered := r.log.Writable() && !r.recovery.Running()
	r.cache.Check(recovered)
	for _, in := range r.cache.All {
		if in.Dir() != nil && recovered {
			r.stats.Check(in.Dir())
		}
	}
}
