package ops

import (
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// setxattr is also rmxattr.
type setxattr struct{ *Server }

// special returns the operation for inode flags or a virtual xattr; nil for an ordinary xattr.
func (s setxattr) special(q *request.Request) request.Op {
	if q.InodeFlags != nil {
		return setflags(s)
	}
	return s.vxattrs[q.Xname].Set
}

func (s setxattr) Plan(q *request.Request) errno.Code {
	if op := s.special(q); op != nil {
		return op.Plan(q)
	}
	if e := planInode(q); e != errno.OK {
		return e
	}
	switch e := errno.Code(xattr.Check(q.Request, q.In.Rec.Mode)); {
	case e != errno.OK:
		return e
	case q.Op == wire.OpSetxattr && s.Full() && !q.Acknowledged():
		return errno.ENOSPC
	case q.Xname == record.XattrACLAccess: // the mode mirrors it
		q.Locks.X(&q.In.Lock[cache.LockAuth])
	}
	q.Locks.X(&q.In.Lock[cache.LockXattr])
	return errno.OK
}

func (s setxattr) Apply(q *request.Request) errno.Code {
	if op := s.special(q); op != nil {
		return op.Apply(q)
	}
	q.DependOn(&q.In.Stamp)
	switch {
	case flagsOf(q, q.In) != 0:
		return errno.EPERM
	case notOwner(q):
		return errno.EAGAIN
	}
	rec := &q.In.Rec
	switch out := xattr.Apply(q.Request, rec.Mode, rec.Xattrs); {
	case out.Errno != 0:
		return errno.Code(out.Errno)
	case !out.Changed:
		return q.ReplyInode(q.In)
	default:
		rec.Mode, rec.Xattrs = out.Mode, out.List
	}
	s.CommitAttrs(q)
	return s.ReplyAttrs(q)
}
