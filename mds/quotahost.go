package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/ops"
	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initQuotas() {
	r.quotas = quota.New(quota.Deps{Env: &r.env, Sessions: r.sessions, Subtrees: r.subtrees, Peers: r.peers,
		Updates: r.updates, Stats: r.stats})
	r.requests.Register(wire.OpQuota, r.quotas)
	for _, name := range []string{wire.QuotaBytesXattr, wire.QuotaFilesXattr} {
		get := func(in *cache.Inode) string { return string(quota.Xattr(in, name)) }
		r.ops.AddVxattr(name, ops.Vxattr{Get: get, Set: r.quotas.SetXattr()})
	}
}
