package ops

import (
	"strings"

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
	switch e := checkXattrName(q.In, q.Xname); {
	case e != errno.OK:
		return e
	case len(q.Xval) > wire.MaxXattrValue:
		return errno.ERANGE
	case q.Op == wire.OpSetxattr && s.Full() && !q.Async():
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
	switch q.DependOn(&q.In.Stamp); {
	case flagsOf(q, q.In) != 0:
		return errno.EPERM
	case notOwner(q):
		return errno.EAGAIN
	}
	rec := &q.In.Rec
	_, exists := rec.Xattr(q.Xname)
	mode, list, remove := rec.Mode, rec.Xattrs, q.Op == wire.OpRmxattr || isACL(q.Xname) && len(q.Xval) == 0
	if isACL(q.Xname) && !remove {
		a := parseACL(q.Xval)
		if a == nil {
			return errno.EINVAL
		}
		if q.Xname == record.XattrACLAccess {
			if mode = a.applyToMode(mode); q.Set&wire.SetKillSgid != 0 {
				mode &^= record.ModeSGID
			}
			remove, exists = a.equalsMode(), exists || a.equalsMode()
		}
	}
	switch {
	case remove && !exists && isACL(q.Xname):
		return q.ReplyInode(q.In)
	case !exists && (remove || q.OpenFlags&record.XattrReplace != 0):
		return errno.ENODATA
	case remove:
		list = record.DropXattr(list, q.Xname)
	case exists && q.OpenFlags&record.XattrCreate != 0:
		return errno.EEXIST
	default:
		list = record.SetXattr(list, q.Xname, q.Xval)
	}
	if xattrBytes(list) > wire.MaxXattrs {
		return errno.ENOSPC
	}
	rec.Mode, rec.Xattrs = mode, list
	s.CommitAttrs(q)
	return s.ReplyAttrs(q)
}

func xattrBytes(list []wire.KV) (n int) {
	for _, kv := range list {
		n += len(kv.Key) + len(kv.Val)
	}
	return n
}

func checkXattrName(in *cache.Inode, name string) errno.Code {
	switch user := strings.HasPrefix(name, "user."); {
	case len(name) > wire.MaxXattrName:
		return errno.ERANGE
	case isACL(name) && in.IsLink():
	case name == record.XattrACLDefault && !in.IsDir():
		return errno.EACCES
	case user && !in.IsDir() && !in.IsReg():
		return errno.EPERM
	case name == "user.":
		return errno.EINVAL
	case user, isACL(name), strings.HasPrefix(name, "trusted."), strings.HasPrefix(name, "security."):
		return errno.OK
	}
	return errno.EOPNOTSUPP
}
