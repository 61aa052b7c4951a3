package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

// getattr: rd on each lock whose attributes were asked for; that asks them back from clients
// that may be changing them.
var opGetattr = opDesc{
	name: "getattr",
	plan: func(r *Rank, q *request) errno {
		in, e := r.inodeOf(q, q.Ino)
		if e != ok {
			return e
		}
		q.in = in
		if in.IsDir() {
			if e := r.header(q, in); e != ok {
				return e
			}
			if q.Mask&(wire.MaskFile|wire.MaskLink) != 0 {
				if e := r.whole(q, in); e != ok {
					return e
				}
			}
		}
		q.rdGroups(in, q.Mask)
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		st := r.show(q, q.in, wire.MaskAll)
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: st})
		return ok
	},
}

// getxattrs is getattr of the xattrs, for clients that want the values.
var opGetxattrs = opDesc{
	name: "getxattrs",
	plan: func(r *Rank, q *request) errno {
		q.Mask |= wire.MaskXattr
		return opGetattr.plan(r, q)
	},
	apply: func(r *Rank, q *request) errno {
		st := r.show(q, q.in, wire.MaskAll)
		st.HasXattrs, st.Xattrs = true, q.in.Rec.VisibleXattrs()
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: st})
		return ok
	},
}

// rdGroups names the locks that cover the attribute groups of mask. A directory's link count
// is a sum over its contents, which ifile covers.
func (q *request) rdGroups(in *cache.Inode, mask wire.AttrMask) {
	if mask&wire.MaskFile != 0 || mask&wire.MaskLink != 0 && in.IsDir() {
		q.set.Rd(&in.Lock[cache.LockFile])
	}
	if mask&wire.MaskAuth != 0 {
		q.set.Rd(&in.Lock[cache.LockAuth])
	}
	if mask&wire.MaskLink != 0 {
		q.set.Rd(&in.Lock[cache.LockLink])
	}
	if mask&wire.MaskXattr != 0 {
		q.set.Rd(&in.Lock[cache.LockXattr])
	}
}

// header makes sure that a directory's counts and times are known.
func (r *Rank) header(q *request, in *cache.Inode) errno {
	d := r.cache.DirOf(in)
	if d.HasHeader() {
		return ok
	}
	r.cache.FetchHeader(d)
	d.OnRead(r.waker(q))
	return r.parkFree(q, "directory header is being read")
}
