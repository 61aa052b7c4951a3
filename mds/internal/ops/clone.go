package ops

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// clone gives a new, empty file the data of a file in a snapshot. It takes three steps, so that a crash
// leaves neither a hold that no purge releases nor data that no hold protects:
//
//  1. it journals the origins, with nothing to provide yet;
//  2. it stores the holds on their snapshots;
//  3. it journals the size.
type clone struct{ *Server }

type cloneProgress struct{ begun, held bool }

func (s clone) Plan(q *request.Request) errno.Code {
	l, unkept := q.Layout, func(o wire.Origin) bool {
		row := s.Caps.Cover.Table.Get(o.Snap)
		return row == nil || row.State > wire.SnapDeleted
	}
	switch e := planInode(q); {
	case e != errno.OK:
		return e
	case !q.In.IsReg() || len(q.Origins) == 0 || len(q.Origins) > wire.MaxOrigins || q.Attr.Size > wire.MaxFileBytes,
		l == nil || l.ObjectSize > wire.MaxCloneObject || *l != s.Layouts.Default && (!l.Valid() || !s.Layouts.IsDataPool(l.Pool)):
		return errno.EINVAL
	case slices.ContainsFunc(q.Origins, unkept):
		return errno.ESTALE
	case s.Full() && !q.Acknowledged():
		return errno.ENOSPC
	}
	q.Locks.X(&q.In.Lock[cache.LockFile])
	return errno.OK
}

func (s clone) Apply(q *request.Request) errno.Code {
	in, rec, progress := q.In, &q.In.Rec, request.State[cloneProgress](q)
	earlier, sameFile := rec.Snapshots().Origins, func(a, b wire.Origin) bool { return a.Ino == b.Ino && a.Snap == b.Snap }
	q.DependOn(&in.Stamp)
	switch {
	case flagsOf(q, in) != 0:
		return errno.EPERM
	case rec.Size+rec.Reach != 0 || len(earlier) > 0 && !slices.EqualFunc(earlier, q.Origins, sameFile):
		return errno.ENOTEMPTY
	case rec.Moving():
		return errno.EBUSY // its objects in another pool are about to be removed
	case slices.ContainsFunc(in.Caps.All(), func(c *caps.Record) bool { return !issuer.KnowsSnapshots(s.Requests.Sessions.Find(c.Client)) }):
		return errno.EBUSY // it would read zeros by the layout that it has cached
	case !progress.begun:
		progress.begun = true
		rec.SetOrigins(q.Origins, 0)
		wake := q.Waker()
		s.Strays.Holds.Add(s.Updates.SubmitInode(in), in.Ino(), q.Origins, func() {
			progress.held = true
			wake()
		})
		fallthrough
	case !progress.held:
		return q.Park("the hold on a snapshot is being stored")
	}
	rec.SetLayout(*q.Layout)
	rec.SetOrigins(q.Origins, q.Attr.Size)
	rec.Size, rec.Reach, rec.Sparse = q.Attr.Size, q.Attr.Size, q.Set&wire.SetSparse != 0
	rec.TruncSeq++
	s.Stats.Resized(in, 0)
	setattr(s).setTimes(q, in)
	s.CommitAttrs(q)
	s.Caps.Truncated(in)
	return q.ReplySafe(&wire.Reply{Target: q.Stat(in)})
}
