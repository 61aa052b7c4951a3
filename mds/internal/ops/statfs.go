package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// statfs reports the space of the OSDs, divided by the replicas of the data pool.
type statfs struct{ *Server }

func (statfs) Plan(*request.Request) errno.Code { return errno.OK }

func (s statfs) Apply(q *request.Request) errno.Code {
	st := &wire.Statfs{Inodes: uint64(s.Cache.Len())}
	if m := s.Env.OSDMap; m != nil {
		var total, used uint64
		for _, o := range m.OSDs {
			if o.In {
				total, used = total+o.Total, used+min(o.Used, o.Total)
			}
		}
		replicas := uint64(max(m.Pools[s.Layouts.Default.Pool].Size, 1))
		if st.Total = total / replicas; !m.Full {
			st.Avail = (total - used) / replicas
		}
	}
	return q.Reply(&wire.Reply{Statfs: st})
}
