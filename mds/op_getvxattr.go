package mds

import "github.com/capstan-fs/capstan/wire"

// getvxattr: the value of a virtual xattr. It takes no lock but that of a directory's copies: sums change inside a step, and no
// client may hold them back.
var opGetvxattr = opDesc{
	name: "getvxattr",
	plan: func(r *Rank, q *request) errno {
		in, e := r.inodeOf(q, q.Ino)
		if e != ok {
			return e
		}
		q.in = in
		v := vxattrOf(q.Xname)
		if !in.IsDir() || v == nil {
			return eNODATA
		}
		if v.below {
			if e := r.gather(q, in); e != ok {
				return e
			}
		}
		if e := r.header(q, in); e != ok {
			return e
		}
		if !v.names {
			return ok
		}
		return r.whole(q, in)
	},
	apply: func(r *Rank, q *request) errno {
		q.restOn(&q.in.Stamp)
		q.restOn(&q.in.ContentsStamp)
		q.rest = max(q.rest, r.nest.pos)
		far := r.farParts(q.in)
		r.reply(q, &wire.Reply{Tid: q.Tid, Value: vxattrOf(q.Xname).get(r, nil, q.in, &far)})
		return ok
	},
}
