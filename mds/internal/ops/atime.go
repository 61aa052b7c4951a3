package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// maxAtimeBytes bounds what one request adds to the journal, since records may be large.
const maxAtimeBytes = 1 << 20

// atime records a batch of reads. It takes no lock and revokes nothing: clients that cache an inode
// are sent its new access time. Running it twice does no harm, and the reply waits for the journal,
// so it needs no place in the completed set. The first inode is fetched or redirected like that of
// any request; others that are not at hand go back to the client.
type atime struct{ *Server }

func (s atime) Plan(q *request.Request) errno.Code {
	switch {
	case len(q.Atimes) == 0 || len(q.Atimes) > wire.MaxAtimes || q.Atimes[0].Ino != q.Ino:
		return errno.EINVAL
	case s.Full():
		return errno.ENOSPC
	}
	return planInode(q)
}

func (s atime) Apply(q *request.Request) errno.Code {
	reader, table, start := q.Session, s.Requests.Sessions, s.Log.End()
	rep, notices := &wire.Reply{Tid: q.Tid}, map[uint64][]wire.AtimeUpdate{}
	for _, u := range q.Atimes {
		switch in := s.Cache.Inode(u.Ino); {
		case !s.atHand(in) || u.Ino != q.Ino && !s.Guard.Inside(reader, in) || s.Log.End()-start > maxAtimeBytes:
			rep.Skipped = append(rep.Skipped, u.Ino)
		case takesAtime(in, &u):
			in.Rec.Atime, u.TimeSeq = u.Atime, in.Rec.TimeSeq
			ent := s.Updates.Begin()
			ent.AddDentry(in.Primary())
			s.Updates.Submit(ent)
			s.Caps.Publication.Accessed(in)
			for _, rec := range in.Caps.All() {
				notices[rec.Client] = append(notices[rec.Client], u)
			}
		}
	}
	for _, holder := range table.All() {
		list := notices[holder.ID()]
		if list != nil && holder.Alive() && holder.Features&wire.ClientAtimeNotice != 0 {
			table.Send(holder, 0, 0, &wire.AtimeNotice{Atimes: list})
		}
	}
	// A reply that waited in the session's queue would hold up the reader's lookups behind it.
	s.Log.WhenDurable(s.Log.End(), func() {
		if reader.Alive() {
			table.Send(reader, 0, uint64(rep.Tid), rep)
		}
	})
	return errno.OK
}

// atHand reports whether in's record may be changed in this step.
func (s atime) atHand(in *cache.Inode) bool {
	return hasAttrs(in) && in.Primary() != nil && !in.IsSystem() && !in.Purging && !in.IsFrag() &&
		!in.Frozen && s.Subtrees.FrozenBy(in) == nil
}

// takesAtime reports whether the read u moves the access time.
func takesAtime(in *cache.Inode, u *wire.AtimeUpdate) bool {
	a := in.Attr()
	setSince := u.TimeSeq < in.Rec.TimeSeq && wire.MaxTime(u.Atime, in.Rec.Ctime) != u.Atime
	return !setSince && wire.MaxTime(a.Atime, u.Atime) != a.Atime && (u.Strict || a.AtimeDue(u.Atime))
}
