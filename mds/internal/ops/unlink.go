package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// unlink is also rmdir. With its last link the inode becomes a stray.
type unlink struct{ *Server }

func (s unlink) Plan(q *request.Request) (e errno.Code) {
	if q.Dn, e = q.Dentry(q.Ino, q.Name); e != errno.OK {
		return e
	}
	dn, rmdir := q.Dn, q.Op == wire.OpRmdir
	q.Locks.X(&dn.Lock[0])
	q.DependOn(&dn.Stamp)
	q.In = nil
	switch {
	case dn.IsNull():
		return errno.OK
	case dn.IsForeignDir() && !rmdir:
		return errno.EISDIR
	case dn.IsForeignFile() && rmdir:
		return errno.ENOTDIR
	case dn.IsForeign():
		return s.Transactions.Begin(q, 0)
	}
	if q.In, e = q.Follow(dn); e != errno.OK || q.In.IsDir() && !rmdir { // Apply answers EISDIR
		return e
	}
	if e = s.Strays.CheckUnused(q.In, q.Session.ID(), q.Condition()); e != errno.OK && !q.Replayed {
		q.DependOn(&q.In.Stamp)
		return e
	}
	s.LockEntries(q, dn.Parent())
	namespace.LockContents(q, q.In, namespace.ExpectedContents(q))
	return s.PlanUnlink(q, q.In)
}

func (s unlink) Apply(q *request.Request) errno.Code {
	dn, in := q.Dn, q.In
	if dn.IsNull() {
		return errno.ENOENT
	}
	q.DependOn(&dn.Parent().Stamp, &in.Stamp)
	switch {
	case namespace.Rebound(q, in.Ino(), 0):
		return errno.EAGAIN
	case namespace.Rewritten(in, namespace.ExpectedContents(q)):
		return errno.ECANCELED
	case protected(q, dn, in):
		return errno.EPERM
	}
	if e := checkRemoval(q, in, q.Op == wire.OpRmdir); e != errno.OK {
		return e
	}
	ent := s.Updates.Begin()
	ent.NoteName(wire.ChangeRemoved, dn)
	s.Unlink(ent, dn, in)
	s.TouchDir(dn.Dir())
	q.Commit(ent, in.Ino())
	s.Strays.Consider(in)
	rep := &wire.Reply{Dir: q.StatDir(dn.Parent()), Lease: s.Caps.Leases.GrantOwn(dn, q.Session)}
	rep.Target = statIfCached(q, in)
	return q.Reply(rep)
}

// checkRemoval checks that in is an empty directory or, without wantDir, no directory.
func checkRemoval(q *request.Request, in *cache.Inode, wantDir bool) errno.Code {
	switch {
	case wantDir && !in.IsDir():
		return errno.ENOTDIR
	case !wantDir && in.IsDir():
		return errno.EISDIR
	case wantDir:
		q.DependOn(&in.ContentsStamp)
		if in.Dir().Header.Entries != 0 || q.HasSnapshots(in) {
			return errno.ENOTEMPTY
		}
	}
	return errno.OK
}
