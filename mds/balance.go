package mds

import (
	"github.com/capstan-fs/capstan/mds/balancer"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/placement"
	"github.com/capstan-fs/capstan/mds/internal/readreplica"
	"github.com/capstan-fs/capstan/mds/internal/rebalance"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initBalancer() {
	cfg := balancer.Config{Interval: r.cfg.BalanceNs, MinGain: r.cfg.BalanceGain, MinLoad: r.cfg.BalanceLoad,
		Watch: !r.cfg.Balance, Spread: r.cfg.BalanceNames}
	r.balancer = rebalance.New(cfg, rebalance.Deps{Locator: r.locator, Log: &r.log, Peers: r.peers, Load: r.heat,
		Migrator: r.migrator, Pins: r.placer, Path: r.replicas.Ancestors.Path, Distribute: r.distributor.StartWith})
	r.readReplicas = readreplica.New(readreplica.Config{IntervalNs: r.cfg.BalanceNs, MinLoad: r.balancer.MinLoad(),
		MaxCaps: r.cfg.budget().Caps()}, r.requests, r.peers)
	r.balancer.OnLoads = r.readReplicas.SetLoads
	r.quotas.Notifying = r.caps.Publication.Outdate // pages name each inode's quota
	r.txns.Crossed = r.balancer.Crossed
	r.delegate.BeforeFilling = r.balancer.BeforeFilling
	r.ops.Placement = struct {
		*placement.Placer
		*rebalance.Driver
	}{r.placer, r.balancer}
}

// TurnBalancer turns it on or off until this life of the rank ends; false: another rank decides.
func (r *Rank) TurnBalancer(on bool) bool {
	if r.cfg.Rank != rebalance.Leader {
		return false
	}
	r.cfg.Balance = on
	r.balancer.Planner.Turn(on)
	r.env.Infof("balancer: turned on: %v", on)
	return true
}

// BalanceState is what `capstan balance` shows of a rank: rank 0 knows all, others their own load.
type BalanceState struct {
	On bool `json:"on"`
	balancer.State
	Ranks []balancer.Rank `json:"ranks"`
}

// BalanceState is what is known of load, and what is done about it.
func (r *Rank) BalanceState() BalanceState {
	state, ranks := r.balancer.State()
	state.Counts = r.balancer.Counts()
	return BalanceState{r.cfg.Balance, state, ranks}
}

// Load is the part of a processor that requests take, and what the balancer did, at the rank that decides.
func (r *Rank) Load() (load float64, did balancer.Counts) {
	load, _ = r.heat.Total(r.env.Now)
	return load, r.balancer.Counts()
}

// CacheUse returns the part of the cache's budget that is in use, and whether that is too small.
func (r *Rank) CacheUse() (used float64, missing bool) {
	return float64(r.cache.Used()) / float64(r.cache.Limit()), r.balancer.Missing()
}

// loadHost implements load.Host.
type loadHost struct{ *Rank }

func (r loadHost) HalfLifeNs() int64 { return r.cfg.BalanceNs }

func (r loadHost) Counter(dir wire.Ino) *load.Counter {
	if in := r.cache.Inode(dir); in != nil && in.Dir() != nil {
		return &in.Dir().Load
	}
	return nil
}

func (r loadHost) Parent(dir wire.Ino) wire.Ino {
	if in := r.cache.Inode(dir); in != nil && in.Parent() != nil {
		return in.Parent().Ino()
	}
	return 0
}
