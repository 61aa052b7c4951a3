package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// getattr: rd on each lock whose attributes were asked for; that asks them back from clients
// that may be changing them.
var opGetattr = opDesc{
	name: "getattr",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		q.In = in
		if in.IsDir() {
			if e := q.FetchHeader(in); e != ok {
				return e
			}
			if q.Mask&(wire.MaskFile|wire.MaskLink) != 0 {
				if e := r.whole(q, in); e != ok {
					return e
				}
			}
		}
		rdGroups(q, in, q.Mask)
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		st := q.Stat(q.In)
		q.Reply(&wire.Reply{Tid: q.Tid, Target: st})
		return ok
	},
}

// getxattrs is getattr of the xattrs, for clients that want the values.
var opGetxattrs = opDesc{
	name: "getxattrs",
	plan: func(r *Rank, q *request.Request) errno.Code {
		q.Mask |= wire.MaskXattr
		return opGetattr.plan(r, q)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		st := q.Stat(q.In)
		st.HasXattrs, st.Xattrs = true, q.In.Rec.VisibleXattrs()
		q.Reply(&wire.Reply{Tid: q.Tid, Target: st})
		return ok
	},
}

// rdGroups names the locks that cover the attribute groups of mask. A directory's link count
// is a sum over its contents, which ifile covers.
func rdGroups(q *request.Request, in *cache.Inode, mask wire.AttrMask) {
	if mask&wire.MaskFile != 0 || mask&wire.MaskLink != 0 && in.IsDir() {
		q.Locks.Rd(&in.Lock[cache.LockFile])
	}
	if mask&wire.MaskAuth != 0 {
		q.Locks.Rd(&in.Lock[cache.LockAuth])
	}
	if mask&wire.MaskLink != 0 {
		q.Locks.Rd(&in.Lock[cache.LockLink])
	}
	if mask&wire.MaskXattr != 0 {
		q.Locks.Rd(&in.Lock[cache.LockXattr])
	}
}
