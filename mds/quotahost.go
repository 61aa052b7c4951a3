package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/quota"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

func (r *Rank) initQuotas() {
	r.quotas = quota.New(quota.Deps{Env: &r.env, Sessions: r.sessions, Subtrees: r.subtrees, Peers: r.peers,
		Updates: r.updates, Stats: r.stats})
	r.requests.Register(wire.OpQuota, r.quotas)
}

var opSetQuota = opDesc{
	name:  "setquota",
	plan:  func(r *Rank, q *request.Request) errno.Code { return r.quotas.SetXattr().Plan(q) },
	apply: func(r *Rank, q *request.Request) errno.Code { return r.quotas.SetXattr().Apply(q) },
}

func quotaVxattr(name, says string) vxattr {
	return vxattr{name: name, says: says, page: "quotas", set: &opSetQuota,
		get: func(_ *Rank, _ []byte, in *cache.Inode, _ *wire.FragStat) []byte { return quota.Xattr(in, name) }}
}
