package ops

import (
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// setaudit turns the audit of a tree on or off.
type setaudit struct{ *Server }

func (s setaudit) show(dir *cache.Inode) string {
	if _, marked := dir.Rec.Xattr(auditlog.Xattr); marked {
		return auditlog.On
	}
	if value, _ := s.Replicas.Ancestors.Nearest(dir, auditlog.Xattr); value != nil {
		return auditlog.Inherited
	}
	return auditlog.Off
}

func (s setaudit) Plan(q *request.Request) errno.Code {
	switch e, value := planInode(q), string(q.Xval); {
	case e != errno.OK:
		return e
	case q.Session.Features&wire.ClientChanges == 0: // an older mount passes on the request of any user
		return errno.EPERM
	case !q.In.IsDir():
		return errno.ENOTDIR
	case value != auditlog.On && value != auditlog.Off:
		return errno.EINVAL
	}
	q.Locks.X(s.Replicas.Ancestors.Lock(q.In))
	q.Locks.X(&q.In.Lock[cache.LockXattr])
	return q.RecallBelow(q.In) // what their holders have done so far falls under the old setting
}

func (s setaudit) Apply(q *request.Request) errno.Code {
	rec := &q.In.Rec
	q.DependOn(&q.In.Stamp)
	switch _, marked := rec.Xattr(auditlog.Xattr); {
	case marked == (string(q.Xval) == auditlog.On):
		return q.ReplyInode(q.In)
	case marked:
		rec.Xattrs = xattr.Drop(rec.Xattrs, auditlog.Xattr)
	default:
		rec.Xattrs = xattr.Set(rec.Xattrs, auditlog.Xattr, []byte(auditlog.On))
	}
	s.CommitAttrs(q)
	return s.ReplyAttrs(q)
}
