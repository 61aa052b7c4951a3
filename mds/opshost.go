package mds

import (
	"fmt"
	"slices"

	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/update"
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
		Ancestry: walker, Peers: r.peers, Migrator: opsHost{r}, DropPrepare: r.dropPrepare})
	r.ops = &ops.Server{Tree: r.names, Strays: r.strays, Truncator: r.cuts, Requests: r.requests, Caps: r.caps,
		Transactions: r.txns, Ancestry: walker, Guard: r.guard, Placement: opsHost{r},
		DataPool: r.cfg.DataPool, ObjectSize: r.cfg.ObjectSize,
		Recreated: func(s *sessions.Session, in *cache.Inode) { r.recovery.Recreated(s, in) }}
	r.ops.Register()

	r.ops.AddVxattr(pinXattr, ops.Vxattr{Set: boundOp{r, &opSetPin}, Get: func(in *cache.Inode) string { return fmt.Sprint(in.Rec.ExportPin() - 1) }})
	r.ops.AddVxattr(sharedXattr, ops.Vxattr{Set: boundOp{r, &opShare}, Get: func(in *cache.Inode) string { return fmt.Sprint(r.sharing(in.Ino())) }})
	for _, name := range []string{distributedXattr, randomXattr} {
		r.ops.AddVxattr(name, ops.Vxattr{Set: boundOp{r, &opSetRule}, Get: func(in *cache.Inode) string { return string(appendRule(in, nil, name)) }})
	}
}

func (r *Rank) settle() { r.requests.Settle() }

func (r *Rank) dropPrepare(from wire.Rank, id uint64) {
	r.earlyPeers = slices.DeleteFunc(r.earlyPeers, func(ev Event) bool {
		m, is := ev.Msg.(*wire.Prepare)
		return is && ev.Rank == from && m.ID == id
	})
}

// opsHost implements namespace.Host, crossrank.Migrator and ops.Placement.
type opsHost struct{ *Rank }

func (r opsHost) Full() bool { return r.full() }

func (r opsHost) Unlinked(in, dir *cache.Inode) {
	if r.env.Now >= r.strays.HeldUntil() {
		dir = nil // only just after an import can its users be without caps
	}
	r.guard.Unlinked(in, dir)
}

func (r opsHost) Created(dn *cache.Dentry)                                { r.placeNew(dn) }
func (r opsHost) Renamed(dn *cache.Dentry)                                { r.placeMoved(dn) }
func (r opsHost) Recall(q *request.Request, dn *cache.Dentry) errno.Code  { return r.wantBack(q, dn) }
func (r opsHost) Dissolve(q *request.Request, in *cache.Inode) errno.Code { return r.dissolve(q, in) }
func (r opsHost) Rejoined(ent *update.Entry, in *cache.Inode)             { r.comeHome(ent, in) }
func (r opsHost) Detach(ent *update.Entry, in *cache.Inode, name string)  { r.ceded(ent, in, name) }
func (r opsHost) StableFrag(q *request.Request, in *cache.Inode) (*cache.Dir, errno.Code) {
	return r.resting(q, in)
}
