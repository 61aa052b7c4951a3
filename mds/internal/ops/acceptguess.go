package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// acceptGuess removes lostdata.GuessedXattr, so that the file can be opened. Only a repair sets it.
type acceptGuess struct{ *Server }

func (acceptGuess) Plan(q *request.Request) errno.Code {
	switch e := planInode(q); {
	case e != errno.OK:
		return e
	case q.Op != wire.OpRmxattr:
		return errno.EINVAL
	case !q.In.IsReg():
		return errno.ENODATA
	}
	q.Locks.X(&q.In.Lock[cache.LockFile])
	return errno.OK
}

func (s acceptGuess) Apply(q *request.Request) errno.Code {
	q.DependOn(&q.In.Stamp)
	if !q.In.Rec.Guessed() {
		return errno.ENODATA
	}
	q.In.Rec.AcceptGuess()
	s.CommitAttrs(q)
	return q.ReplySafe(&wire.Reply{Target: q.Stat(q.In)})
}
