package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// statfs: what the OSDs have, divided by the copies of the data pool.
var opStatfs = opDesc{
	name: "statfs",
	plan: func(*Rank, *request.Request) errno.Code { return ok },
	apply: func(r *Rank, q *request.Request) errno.Code {
		st := &wire.Statfs{Inodes: uint64(r.cache.Len())}
		if m := r.env.OSDMap; m != nil {
			var total, used uint64
			for _, o := range m.OSDs {
				if o.In {
					total += o.Total
					used += min(o.Used, o.Total)
				}
			}
			size := uint64(max(m.Pools[r.cfg.DataPool].Size, 1))
			st.Total, st.Avail = total/size, (total-used)/size
			if m.Full {
				st.Avail = 0
			}
		}
		q.Reply(&wire.Reply{Tid: q.Tid, Statfs: st})
		return ok
	},
}
