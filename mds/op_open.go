package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

func init() { ops[wire.OpOpen] = &opOpen }

// open: says what the client will do with the file and waits until it may begin. Reads and
// writes need their bit; caching bits come when they come, in a GRANT.
var opOpen = opDesc{
	name: "open",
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
		}
		q.Locks.Rd(&in.Lock[cache.LockAuth])
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in := q.In
		if !flagsOf(q, in).AllowsOpen(q.OpenFlags) {
			q.DependOn(&in.Stamp)
			return ePERM
		}
		if !r.caps.MayOpen(in, q.Session, q.Want) {
			return r.parkOpen(q)
		}
		q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in)})
		return ok
	},
}

// parkOpen lets q, an open of q.in or a create that found the file there, wait for its caps.
func (r *Rank) parkOpen(q *request.Request) errno.Code {
	r.caps.AwaitOpen(q.In, q.Session, q.Waker())
	return q.Park("caps of others must come back")
}
