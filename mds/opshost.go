package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/census"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initRequests() {
	r.requests = request.NewPipeline(request.Deps{Locator: r.locator, Log: &r.log, Updates: r.updates,
		Engine: r.engine, Sessions: r.sessions, Load: r.heat, Trace: &r.trace, Caps: r.caps,
		Recall: r.recall, SettleLocks: r.replicas.Settle, PurgeBacklog: func() int { return r.strays.Backlog() }})
	r.guard = &guard.Guard{Pipeline: r.requests, Peers: r.peers, Ancestors: &r.replicas.Ancestors}
	r.sessions.Requests, r.requests.Guard = r.requests, r.guard
	r.names = &namespace.Tree{Locator: r.locator, Log: &r.log, Updates: r.updates, Inos: &r.inos,
		Stats: r.stats, Replicas: r.replicas, Unlinked: r.unlinked}
	r.strays, r.truncator = namespace.NewStrays(r.names, r.sessions, r.data), purge.NewTruncator(r.data)
	walker := &ancestry.Walker{Locator: r.locator, Log: &r.log, Peers: r.peers, Replicated: r.replicas.Ancestors.Within}
	r.txns.Init(crossrank.Deps{Tree: r.names, Strays: r.strays, Requests: r.requests, Leases: r.leases,
		Ancestry: walker, Peers: r.peers, DropPrepare: r.dropPrepare})
	r.ops = &ops.Server{Tree: r.names, Strays: r.strays, Truncator: r.truncator, Requests: r.requests, Caps: r.caps,
		Transactions: r.txns, Ancestry: walker, Guard: r.guard,
		Layouts: &layout.Policy{Env: &r.env, Ancestors: &r.replicas.Ancestors,
			Default: wire.PlainLayout(r.cfg.DataPool, r.cfg.ObjectSize)},
		Recreated: func(s *sessions.Session, in *cache.Inode) { r.recovery.Recreated(s, in) }}
	r.ops.Register()
	r.initPoolMoves()
}

func (r *Rank) unlinked(in, dir *cache.Inode) {
	if r.env.Now >= r.strays.HeldUntil() {
		dir = nil // only just after an import can its users be without caps
	}
	r.guard.Unlinked(in, dir)
}

func (r *Rank) initQuotas() {
	r.quotas = quota.New(quota.Deps{Env: &r.env, Sessions: r.sessions, Subtrees: r.subtrees, Peers: r.peers,
		Updates: r.updates, ReadStats: r.stats.Read, PeekStats: r.stats.Peek, Stats: r.stats,
		Census: census.New(census.Deps{Locator: r.locator, Log: &r.log, Peers: r.peers, Stats: r.stats})})
	r.stats.Propagating = r.quotas.Census.Review
	for _, name := range []string{wire.QuotaAccountingXattr, wire.QuotaGraceXattr, wire.QuotaLimitsXattr} {
		get := func(in *cache.Inode) string { return r.quotas.PolicyXattr(in, name) }
		r.ops.AddVxattr(name, ops.Vxattr{Get: get, Set: r.quotas.SetPolicy()})
	}
	summary := func(in *cache.Inode) string { return quota.Summary(in, r.replicas.Ancestors.Path(in)) }
	r.ops.AddVxattr(wire.QuotaDirXattr, ops.Vxattr{Get: summary})
	r.requests.Register(wire.OpQuota, r.quotas)
	for _, name := range quota.LimitXattrs {
		get := func(in *cache.Inode) string { return string(quota.Xattr(in, name)) }
		r.ops.AddVxattr(name, ops.Vxattr{Get: get, Set: r.quotas.SetXattr()})
	}
}
