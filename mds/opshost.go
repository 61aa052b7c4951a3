package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initRequests() {
	r.requests = request.NewPipeline(request.Deps{Env: &r.env, Log: &r.log, Cache: r.cache, Updates: r.updates,
		Engine: r.engine, Sessions: r.sessions, Subtrees: r.subtrees, Locator: r.locator, Frags: r.frags,
		Load: r.heat, Trace: &r.trace, Caps: r.caps, Recall: r.recall, SettleLocks: r.replicas.Settle})
	r.guard = &guard.Guard{Env: &r.env, Cache: r.cache, Peers: r.peers, Requests: r.requests, Ancestors: &r.replicas.Ancestors}
	r.sessions.Requests, r.requests.Guard = r.requests, r.guard
	r.names = &namespace.Tree{Env: &r.env, Log: &r.log, Cache: r.cache, Updates: r.updates, Inos: &r.inos,
		Subtrees: r.subtrees, Stats: r.stats, Replicas: r.replicas, Host: opsHost{r}}
	r.strays, r.cuts = namespace.NewStrays(r.names, r.sessions, r.data), purge.NewTruncator(r.data)
	walker := &ancestry.Walker{Env: &r.env, Log: &r.log, Cache: r.cache, Subtrees: r.subtrees, Locator: r.locator,
		Peers: r.peers, Replicated: r.replicas.Ancestors.Within}
	r.txns.Init(crossrank.Deps{Tree: r.names, Strays: r.strays, Requests: r.requests, Leases: r.leases,
		Ancestry: walker, Peers: r.peers, DropPrepare: r.dropPrepare})
	r.ops = &ops.Server{Tree: r.names, Strays: r.strays, Truncator: r.cuts, Requests: r.requests, Caps: r.caps,
		Transactions: r.txns, Ancestry: walker, Guard: r.guard,
		Layouts: &layout.Policy{Env: &r.env, Ancestors: &r.replicas.Ancestors,
			Default: wire.PlainLayout(r.cfg.DataPool, r.cfg.ObjectSize)},
		Recreated: func(s *sessions.Session, in *cache.Inode) { r.recovery.Recreated(s, in) }}
	r.ops.Register()
}

// opsHost implements namespace.Host.
type opsHost struct{ *Rank }

func (r opsHost) Full() bool { return r.space.Full() }

func (r opsHost) Dissolve(q *request.Request, in *cache.Inode) errno.Code {
	return r.migrator.Dissolve(q, in)
}

func (r opsHost) Unlinked(in, dir *cache.Inode) {
	if r.env.Now >= r.strays.HeldUntil() {
		dir = nil // only just after an import can its users be without caps
	}
	r.guard.Unlinked(in, dir)
}
