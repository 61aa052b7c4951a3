package ops

import (
	"cmp"

	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// OpenExcl is Linux's O_EXCL.
const OpenExcl = 0o200

// create is also mkdir, mknod and symlink. Without O_EXCL, a create of an existing name is an open,
// which changes nothing and may run again if it is resent.
type create struct{ *Server }

func opensExisting(q *request.Request) bool {
	return !q.Dn.IsNull() && q.Op == wire.OpCreate && q.OpenFlags&OpenExcl == 0
}

func (s create) Plan(q *request.Request) errno.Code {
	dir, e := liveDir(q)
	switch {
	case e != errno.OK:
		return e
	case q.Op == wire.OpSymlink && q.Target == "":
		return errno.ENOENT
	case q.Op == wire.OpSymlink && len(q.Target) > wire.MaxSymlink:
		return errno.ENAMETOOLONG
	}
	if e := s.Placement.BeforeFilling(q, dir); e != errno.OK {
		return e
	}
	switch q.Dn, e = q.Lookup(dir, q.Name); {
	case e != errno.OK:
		return e
	case opensExisting(q):
		return s.planTarget(q)
	case q.Dn.IsNull() && s.Full() && !q.Acknowledged():
		return errno.ENOSPC
	case q.Dn.IsNull() && request.CreatedType(q.Request) == record.ModeReg:
		if e := s.Layouts.Await(q, dir); e != errno.OK {
			return e
		}
	}
	q.In = nil
	q.Locks.X(&q.Dn.Lock[0])
	q.Locks.Rd(&dir.Lock[cache.LockAuth])
	s.LockEntries(q, dir)
	return q.Admit()
}

func (s create) Apply(q *request.Request) errno.Code {
	dn, dir := q.Dn, q.Dn.Parent()
	q.DependOn(&dn.Stamp)
	switch {
	case opensExisting(q):
		return s.openExisting(q)
	case !dn.IsNull():
		return errno.EEXIST
	}
	ino, e := s.AllocIno(q)
	if e != errno.OK {
		return e
	}
	in, e := s.newInode(q, dir, ino)
	if e != errno.OK {
		return e
	}
	s.TouchDir(dn.Dir())
	s.commitInode(q, dn, in)
	rep := &wire.Reply{Target: q.Stat(in), Lease: s.Caps.Leases.GrantOwn(dn, q.Session), Dir: q.StatDir(dir)}
	if q.Op == wire.OpCreate && !q.Async() && dir.Dir().Header.Entries <= wire.MaxInlineEntries {
		rep.InlineMax = s.Layouts.InlineMax(in.Rec.Layout(), s.Log.Limits().SpaceLow)
	}
	q.Reply(rep)
	if in.IsDir() {
		s.Placement.Created(dn)
	}
	return errno.OK
}

func (s create) openExisting(q *request.Request) errno.Code {
	if q.Dn.Type() == record.ModeDir {
		return errno.EISDIR
	}
	rep := &wire.Reply{Far: q.Far, Existed: true}
	if q.Far == nil { // else the client opens it at its rank
		if e := s.mayOpen(q); e != errno.OK {
			return e
		}
		rep.Target = q.Stat(q.In)
	}
	rep.Lease = s.Caps.Leases.Grant(q.Dn, q.Session)
	return q.Reply(rep)
}

// tmpfile creates a stray, which lives while it is open or until link gives it a name.
type tmpfile struct{ *Server }

func (s tmpfile) Plan(q *request.Request) (e errno.Code) {
	if q.In, e = q.Dir(q.Ino); e != errno.OK || s.Full() && !q.Acknowledged() {
		return cmp.Or(e, errno.ENOSPC)
	}
	q.Locks.Rd(&q.In.Lock[cache.LockAuth])
	return s.Layouts.Await(q, q.In)
}

func (s tmpfile) Apply(q *request.Request) errno.Code {
	ino, e := s.AllocIno(q)
	if e != errno.OK {
		return e
	}
	dn, e := q.StrayDentry(ino)
	if e != errno.OK {
		return e
	}
	in, e := s.newInode(q, q.In, ino)
	if e != errno.OK {
		return e
	}
	in.Rec.Nlink = 0
	if q.Session.Policy.HasPath() {
		guard.SetScopes(in, q.Session.Policy.Scope.String())
	}
	s.commitInode(q, dn, in)
	s.Strays.Consider(in)
	return q.ReplyInode(in)
}

// newInode caches the inode that q creates in dir.
func (s *Server) newInode(q *request.Request, dir *cache.Inode, ino wire.Ino) (*cache.Inode, errno.Code) {
	typ := request.CreatedType(q.Request)
	rec := record.Inode{Ino: ino, Mode: typ | q.Mode&record.ModePerm}
	q.DependOn(&dir.Stamp)
	switch typ {
	case 0:
		return nil, errno.EINVAL
	case record.ModeReg:
		if !q.Replayed && !q.Async() && s.Caps.Barred(q.Session, dir) {
			return nil, s.refuseOlder(q, dir, errno.EROFS)
		}
		l, e := s.Layouts.ForCreate(q, dir)
		if e != errno.OK {
			return nil, e
		}
		rec.SetLayout(l)
	case record.ModeDir:
		rec.Mode |= dir.Rec.Mode & record.ModeSGID
	case record.ModeLink:
		rec.Target, rec.Size, rec.Mode = q.Target, uint64(len(q.Target)), typ|0o777
	case record.ModeChar, record.ModeBlock:
		rec.Rdev = q.Rdev
	}
	if flagsOf(q, dir)&wire.InodeImmutable != 0 {
		return nil, errno.EPERM
	}
	s.InitRecord(&rec, q, dir)
	rec.Mode, rec.Xattrs = xattr.Inherit(rec.Mode, q.Umask, rec.Xattrs, dir.Rec.Xattrs)
	return s.Cache.Add(rec), errno.OK
}

// commitInode links a new inode and journals it.
func (s *Server) commitInode(q *request.Request, dn *cache.Dentry, in *cache.Inode) {
	s.Cache.Bind(dn, record.Primary, in)
	s.Stats.Count(dn, +1)
	if in.IsDir() {
		s.Cache.CreateDir(in)
	} else if q.Op == wire.OpCreate || q.Op == wire.OpTmpfile {
		issuer.InitRange(in, q.Session, q.Want)
	}
	if q.Replayed {
		s.Recreated(q.Session, in)
	}
	ent := s.Updates.Begin()
	ent.NoteName(wire.ChangeCreated, dn)
	ent.AddDentry(dn)
	ent.AddHeader(in.Dir()) // so that every directory gets an object
	q.Commit(ent, in.Ino())
	if q.Reclaims() && s.Env.HadOthers() && s.Env.Allocator(in.Ino()) != s.Env.Rank {
		s.Cache.WhenIndexed(dn, func() {}) // until then, others look for it at the rank of its number
	}
}
