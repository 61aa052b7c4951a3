package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// link gives inode q.Other another name, or a tmpfile its first.
type link struct{ *Server }

func hasPrimaryLink(in *cache.Inode) bool { return in.Rec.Nlink == 1 && !in.InLinksDir() }

func (s link) Plan(q *request.Request) errno.Code {
	dir, e := liveDir(q)
	if e != errno.OK {
		return e
	}
	switch q.In, e = q.Inode(q.Other); {
	case e == errno.EXDEV:
		return s.Transactions.Begin(q, q.Other)
	case e != errno.OK:
		return e
	case q.In.IsDir():
		return errno.EPERM
	case s.Full() && !q.Acknowledged():
		return errno.ENOSPC
	}
	if q.Dn, e = q.Lookup(dir, q.Name); e != errno.OK {
		return e
	}
	q.Locks.X(&q.Dn.Lock[0])
	s.LockEntries(q, dir)
	s.LockLinks(q, q.In)
	if hasPrimaryLink(q.In) {
		q.Locks.X(&q.PinDentry(q.In.Primary()).Lock[0]) // it keeps its target; this keeps others out
	}
	return errno.OK
}

func (s link) Apply(q *request.Request) errno.Code {
	dn, in := q.Dn, q.In
	q.DependOn(&dn.Stamp, &dn.Parent().Stamp, &in.Stamp)
	switch {
	case !dn.IsNull():
		return errno.EEXIST
	case protected(q, dn, in):
		return errno.EPERM
	case !namespace.CanLink(in):
		return errno.EMLINK
	}
	ent, kind, first, second := s.Updates.Begin(), record.Remote, in.IsStray(), hasPrimaryLink(in)
	in.Rec.Nlink++
	namespace.Touch(in, s.Env.Wall)
	if second {
		s.MakeRemote(ent, in)
	}
	if first {
		kind = record.Primary
		guard.SetScopes(in)
		s.RemovePrimary(ent, in)
	} else {
		in.Rec.AddBack(s.Subtrees.Backpointer(dn))
		ent.AddDentry(in.Primary())
	}
	s.Bind(ent, dn, kind, in)
	ent.NoteName(wire.ChangeCreated, dn)
	ent.NoteLinks(in)
	s.TouchDir(dn.Dir())
	q.Commit(ent, in.Ino())
	return q.Reply(&wire.Reply{Target: q.Stat(in), Lease: s.Caps.Leases.GrantOwn(dn, q.Session)})
}
