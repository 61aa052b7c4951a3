package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/filelock"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/locksvc"
	"github.com/capstan-fs/capstan/mds/internal/recall"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initCaps() {
	r.caps = issuer.New(&issuer.Deps{Env: &r.env, Log: &r.log, Updates: r.updates, Store: r.store, Cache: r.cache,
		Frags: r.frags, Subtrees: r.subtrees, Engine: r.engine, Sessions: r.sessions, Trace: &r.trace,
		FragStats: &r.replicas.FragStats, Host: capHost{r}})
	r.leases, r.sessions.Caps = r.caps.Leases, r.caps
	r.stats.Probing = func() bool { return r.caps.Sizes.Advancing(rstat.TimeoutNs) }
	r.caps.Trimmer.Batch = r.cfg.GrantBatch
	r.engine.Pause, r.engine.MayPause = true, r.caps.MayPause
	r.recall = &recall.Recaller{Env: &r.env, Cache: r.cache, Sessions: r.sessions, RevokeLease: r.leases.Revoke,
		MaxCaps: r.cfg.MaxCaps, MaxTotal: r.cfg.budget().Caps()}
}

func (r *Rank) initFileLocks() {
	r.locks = locksvc.New(locksvc.Deps{Pipeline: r.requests, Peers: r.peers,
		Graph:       filelock.NewGraph(r.cfg.Epoch, r.cfg.MaxFileLocks, r.cfg.Wrong),
		WithinScope: r.guard.WithinScope, Released: capHost{r}.Released})
	if r.cfg.Wrong == 0 { // a mount would grant locks without the seeded bugs
		r.locks.DelegateBelow = r.cfg.MaxFileLocks
	}
	r.sessions.Locks = r.locks
}

// capHost implements issuer.Host.
type capHost struct{ *Rank }

func (r capHost) Resized(in *cache.Inode, old uint64) { r.stats.Resized(in, old) }

func (r capHost) Released(in *cache.Inode) { r.strays.Consider(in) }

func (r capHost) Answered(delayNs int64) { r.migrator.Delay.Observe(delayNs) }

func (r capHost) Prepared(in *cache.Inode) bool { return r.requests.Prepared(in) }

func (r capHost) Permitted(s *sessions.Session, in *cache.Inode, want caps.Bits) caps.Bits {
	return r.guard.PermittedCaps(s, in, want)
}

func (r capHost) Intercept(s *sessions.Session, m *wire.CapUpdate) bool {
	return r.recovery.Intercept(s, m)
}

func (r capHost) ProbeSize(in *cache.Inode, limit uint64, done func(uint64)) {
	r.data.ProbeSize(in, limit, done)
}

func (r capHost) Abandoned(mount string, in *cache.Inode) { r.losses.Abandoned(mount, in) }
