package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

func init() { ops[wire.OpAtime] = &opAtime }

// maxAtimeBytes bounds what one request adds to the journal, since records may be large.
const maxAtimeBytes = 1 << 20

// atime: a batch of reads. It takes no lock and revokes nothing: clients that cache an inode are
// sent its new access time. Running it twice does no harm, and the answer waits for the journal,
// so the request needs no place in the completed set. The first inode is fetched or redirected
// like that of any request; others that are not at hand go back to the client.
var opAtime = opDesc{
	name: "atime",
	plan: func(r *Rank, q *request.Request) errno.Code {
		switch {
		case len(q.Atimes) == 0 || len(q.Atimes) > wire.MaxAtimes || q.Atimes[0].Ino != q.Ino:
			return eINVAL
		case r.full():
			return eNOSPC
		}
		in, e := q.Inode(q.Ino)
		if e == ok && in.IsDir() {
			e = q.FetchHeader(in)
		}
		return e
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		rep, notices, start := &wire.Reply{Tid: q.Tid}, map[*sessions.Session][]wire.AtimeUpdate{}, r.log.End()
		for _, u := range q.Atimes {
			in := r.cache.Inode(u.Ino)
			if !r.atHand(in) || u.Ino != q.Ino && !r.inScope(q.Session, in) || r.log.End()-start > maxAtimeBytes {
				rep.Skipped = append(rep.Skipped, u.Ino)
				continue
			}
			if !takesAtime(in, &u) {
				continue
			}
			in.Rec.Atime, u.TimeSeq = u.Atime, in.Rec.TimeSeq
			ent := r.updates.Begin()
			ent.AddDentry(in.Primary())
			r.updates.Submit(ent)
			for _, rec := range in.Caps.All() {
				if s := r.sessions.Get(rec.Client); s != nil && s.Alive() && s.Features&wire.ClientAtimeNotice != 0 {
					notices[s] = append(notices[s], u)
				}
			}
		}
		for _, s := range r.sessions.All() {
			if list := notices[s]; list != nil {
				r.sessions.Send(s, 0, 0, &wire.AtimeNotice{Atimes: list})
			}
		}
		// A reply that waited in the session's queue would hold up the reader's lookups behind it.
		s := q.Session
		r.log.WhenDurable(r.log.End(), func() {
			if s.Alive() {
				r.sessions.Send(s, 0, uint64(rep.Tid), rep)
			}
		})
		return ok
	},
}

// atHand reports whether in's record may be changed in this step.
func (r *Rank) atHand(in *cache.Inode) bool {
	return in != nil && !in.IsStub() && in.Primary() != nil && !in.IsSystem() && !in.Purging && !in.IsFrag() &&
		!in.Frozen && r.subtrees.FrozenBy(in) == nil && (!in.IsDir() || in.Dir() != nil && in.Dir().HasHeader())
}

// takesAtime reports whether the read u moves the access time.
func takesAtime(in *cache.Inode, u *wire.AtimeUpdate) bool {
	a := in.Attr()
	setSince := u.TimeSeq < in.Rec.TimeSeq && wire.MaxTime(u.Atime, in.Rec.Ctime) != u.Atime
	return !setSince && wire.MaxTime(a.Atime, u.Atime) != a.Atime && (u.Strict || a.AtimeDue(u.Atime))
}
