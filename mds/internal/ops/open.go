package ops

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

// open waits until the client may have the Fr and Fw that it wants. Caching bits follow in a grant.
type open struct{ *Server }

func (open) Plan(q *request.Request) (e errno.Code) {
	if e = planInode(q); e == errno.OK {
		q.Locks.Rd(&q.In.Lock[cache.LockAuth])
	}
	return e
}

func (s open) Apply(q *request.Request) errno.Code {
	if e := s.mayOpen(q); e != errno.OK {
		return e
	}
	if q.Reclaims() && q.In.IsReg() && q.Want.Has(caps.FileWr) {
		s.Caps.CoverRange(q.Session, q.In, q.Attr.Size)
	}
	return q.ReplyInode(q.In)
}

func (s *Server) mayOpen(q *request.Request) errno.Code {
	switch {
	case !flagsOf(q, q.In).AllowsOpen(q.OpenFlags):
		q.DependOn(&q.In.Stamp)
		return errno.EPERM
	case q.In.IsReg() && !understands(q.Session, q.In.Rec.Layout()):
		q.DependOn(&q.In.Stamp)
		return errno.EOPNOTSUPP
	case q.Replayed || s.Caps.MayOpen(q.In, q.Session, q.Want): // a replay gets no caps
		return errno.OK
	}
	s.Caps.AwaitOpen(q.In, q.Session, q.Waker())
	if q.In.Rec.Inline() != nil && q.Want.Has(caps.FileWr) {
		return q.Park(request.WaitInline)
	}
	return q.Park(request.WaitCaps)
}
