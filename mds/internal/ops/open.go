package ops

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
)

// openTruncate is O_TRUNC of Linux.
const openTruncate = 0o1000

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
	if q.PID == 0 && q.In.IsReg() && !issuer.KnowsSnapshots(q.Session) { // it was open before an export
		issuer.SuspectMapping(q.Session, q.In, s.Caps.Ensure(q.In, q.Session))
	}
	return q.ReplyInode(q.In)
}

// neededBy returns the caps that the reply to an open must carry. A reclaim asks for a turn as the loner,
// so that whoever else uses the file waits until its data is stored.
func neededBy(q *request.Request) caps.Bits {
	if q.Reclaims() && q.Want.Has(caps.FileExcl|caps.FileWr) {
		return caps.FileWr | caps.FileBuffer
	}
	return q.Want & (caps.FileRd | caps.FileWr)
}

func (s *Server) mayOpen(q *request.Request) errno.Code {
	switch {
	case !flagsOf(q, q.In).AllowsOpen(q.OpenFlags):
		q.DependOn(&q.In.Stamp)
		return errno.EPERM
	case q.In.Rec.Guessed() && q.OpenFlags&openTruncate == 0:
		return errno.EIO
	case q.In.IsReg() && !understands(q.Session, q.In.Rec.Layout()):
		q.DependOn(&q.In.Stamp)
		return errno.EOPNOTSUPP
	case len(q.In.Rec.Snapshots().Origins) > 0 && !issuer.KnowsSnapshots(q.Session):
		return s.refuseOlder(q, q.In, errno.EOPNOTSUPP)
	case !q.Replayed && q.Want.Has(caps.FileWr) && s.Caps.Barred(q.Session, q.In):
		return s.refuseOlder(q, q.In, errno.EROFS)
	}
	if e := s.refuseOutgrown(q); e != errno.OK {
		return e
	}
	if q.Replayed || s.Caps.MayOpen(q.In, q.Session, q.Want, neededBy(q)) { // a replay gets no caps
		return errno.OK
	}
	s.Caps.AwaitOpen(q.In, q.Session, neededBy(q), q.Waker())
	if q.In.Rec.Inline() != nil && q.Want.Has(caps.FileWr) {
		return q.Park(request.WaitInline)
	}
	return q.Park(request.WaitCaps)
}

// refuseOlder turns away a client that knows neither snapshots nor clones.
func (s *Server) refuseOlder(q *request.Request, in *cache.Inode, e errno.Code) errno.Code {
	q.DependOn(&in.Stamp)
	if s.Env.Now >= s.nextOlderWarning {
		s.nextOlderWarning = s.Env.Now + 1e9
		s.Env.Warnf("the mount %s needs version 0.3.0 for %q, which has snapshots or is a clone", q.Session.Mount(), s.Replicas.Ancestors.Path(in))
	}
	return e
}
