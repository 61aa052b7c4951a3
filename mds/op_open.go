package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/wire"
)

func init() { ops[wire.OpOpen] = &opOpen }

// open: says what the client will do with the file and waits until it may begin. Reads and
// writes need their bit; caching bits come when they come, in a GRANT.
var opOpen = opDesc{
	name: "open",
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
		}
		q.set.Rd(&in.Lock[cache.LockAuth])
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		in := q.in
		if !q.flagsOf(in).AllowsOpen(q.OpenFlags) {
			q.restOn(&in.Stamp)
			return ePERM
		}
		if !r.caps.MayOpen(in, q.sess, q.Want) {
			return r.parkOpen(q)
		}
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, in, wire.MaskAll)})
		return ok
	},
}

// parkOpen lets q, an open of q.in or a create that found the file there, wait for its caps.
func (r *Rank) parkOpen(q *request) errno {
	r.caps.AwaitOpen(q.in, q.sess, r.waker(q))
	return r.parkFree(q, "caps of others must come back")
}
