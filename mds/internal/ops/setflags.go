package ops

import (
	"encoding/binary"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// setflags is a setxattr with InodeFlags, which clients cache under iauth. ifile has buffered writes
// flushed first, and with ilink waits for transactions that have checked the flags.
type setflags struct{ *Server }

func (s setflags) Plan(q *request.Request) errno.Code {
	switch e := planInode(q); {
	case e != errno.OK:
		return e
	case *q.InodeFlags&^(wire.InodeImmutable|wire.InodeAppendOnly) != 0 || !q.In.IsDir() && !q.In.IsReg():
		return errno.EOPNOTSUPP
	case q.In.IsDir():
		q.Locks.X(s.Replicas.FragStats.Lock(q.In))
	}
	q.Locks.X(&q.In.Lock[cache.LockFile])
	q.Locks.X(&q.In.Lock[cache.LockAuth])
	q.Locks.X(&q.In.Lock[cache.LockLink])
	return errno.OK
}

func (s setflags) Apply(q *request.Request) errno.Code {
	rec := &q.In.Rec
	q.DependOn(&q.In.Stamp)
	rec.Xattrs = xattr.Drop(rec.Xattrs, wire.InodeFlagsXattr)
	if flags := uint32(*q.InodeFlags); flags != 0 {
		rec.Xattrs = xattr.Set(rec.Xattrs, wire.InodeFlagsXattr, binary.BigEndian.AppendUint32(nil, flags))
	}
	s.CommitAttrs(q)
	return s.ReplyAttrs(q)
}
