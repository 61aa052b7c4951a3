package mds

import (
	"encoding/binary"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// setflags: a setxattr with InodeFlags. Clients cache the flags under iauth. ifile brings
// buffered writes home first, and with ilink waits for transactions that have checked the flags.
var opSetflags = opDesc{
	name: "setflags",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		if *q.InodeFlags&^(wire.InodeImmutable|wire.InodeAppendOnly) != 0 || !in.IsDir() && !in.IsReg() {
			return eOPNOTSUPP
		}
		q.In = in
		if in.IsDir() {
			if e := q.FetchHeader(in); e != ok {
				return e
			}
			q.Locks.X(r.replicas.FragStats.Lock(in))
		}
		q.Locks.X(&in.Lock[cache.LockFile])
		q.Locks.X(&in.Lock[cache.LockAuth])
		q.Locks.X(&in.Lock[cache.LockLink])
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in, v := q.In, &q.In.Rec
		q.DependOn(&in.Stamp)
		v.Xattrs = record.DropXattr(v.Xattrs, wire.InodeFlagsXattr)
		if flags := uint32(*q.InodeFlags); flags != 0 {
			v.Xattrs = record.SetXattr(v.Xattrs, wire.InodeFlagsXattr, binary.BigEndian.AppendUint32(nil, flags))
		}
		return r.commitXattrs(q, in)
	},
}

// xattrOp is the operation for a request that does not set an ordinary xattr; nil: it does.
func xattrOp(q *request.Request) *opDesc {
	if q.InodeFlags != nil {
		return &opSetflags
	}
	return settable(q.Xname)
}
