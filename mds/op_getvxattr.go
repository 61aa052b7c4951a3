package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// getvxattr: the value of a virtual xattr. It takes no lock but that of a directory's copies: sums change inside a step, and no
// client may hold them back.
var opGetvxattr = opDesc{
	name: "getvxattr",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		q.In = in
		v := vxattrOf(q.Xname)
		if !in.IsDir() || v == nil {
			return eNODATA
		}
		if v.below {
			if e := r.gather(q, in); e != ok {
				return e
			}
		}
		if e := q.FetchHeader(in); e != ok {
			return e
		}
		if !v.names {
			return ok
		}
		return r.whole(q, in)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		q.DependOn(&q.In.Stamp)
		q.DependOn(&q.In.ContentsStamp)
		q.Stamp = max(q.Stamp, r.stats.Pos())
		far := r.replicas.FragStats.Remote(q.In)
		value := vxattrOf(q.Xname).get(r, nil, q.In, &far)
		if value == nil {
			return eNODATA
		}
		q.Reply(&wire.Reply{Tid: q.Tid, Value: value})
		return ok
	},
}
