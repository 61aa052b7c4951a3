package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// statfs reports the space of the default data pool.
type statfs struct{ *Server }

func (statfs) Plan(*request.Request) errno.Code { return errno.OK }

func (s statfs) Apply(q *request.Request) errno.Code {
	st := &wire.Statfs{Inodes: uint64(s.Cache.Len())}
	if m := s.Env.OSDMap; m != nil {
		space := m.Space(s.Layouts.Default.Pool)
		st.Total, st.Avail, st.Unavailable = space.Used+space.Avail+space.Reserve, space.Avail, space.Reserve
	}
	return q.Reply(&wire.Reply{Statfs: st})
}
