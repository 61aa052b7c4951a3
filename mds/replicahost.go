package mds

import (
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/cut"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initReplicas() {
	deps := replica.Deps{Locator: r.locator, Updates: r.updates, Peers: r.peers, Engine: r.engine, Log: &r.log}
	r.replicas = replica.New(deps, r.sessions.Quiet)
	r.stats = rstat.New(deps, &r.replicas.Rstats, r.txns, &r.cfg.NestLagNs)
	r.stats.MixedFormats = r.cfg.MixedFormats
}

// Tell implements locker.Host, as do Pin, Absorb and Base.
func (r *Rank) Tell(to wire.Rank, l *locker.Lock, m locker.Msg) {
	if isnap, is := l.Object().(*cut.Lock); is {
		isnap.Tell(to, m)
	} else {
		r.replicas.Tell(to, l, m)
	}
}

func (r *Rank) Pin(o locker.Object, n int) { r.replicas.Pin(o, n) }
func (r *Rank) Absorb(l *locker.Lock) bool { return r.replicas.Absorb(l) }

// Base has nothing to do, because replicas report absolute values.
func (r *Rank) Base(*locker.Lock) {}

// Reissue implements locker.Host: what clients may hold of the object changed.
func (r *Rank) Reissue(o locker.Object) {
	switch o := o.(type) {
	case *cache.Inode:
		r.caps.Reissue(o)
		r.replicas.FragStats.CapsChanged(o)
	case *cache.Dentry:
		r.leases.Reissue(o)
	default:
		if in := replica.InodeOf(o); in != nil {
			r.caps.Reissue(in)
		}
	}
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
