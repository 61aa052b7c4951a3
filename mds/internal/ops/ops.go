// Package ops has the operations of clients, one in each file. Each is a request.Op: Plan looks the
// objects up and names the locks, and Apply checks, changes the cache, commits and replies.
//
// An error shows state like any reply, so Apply declares what it depends on before its checks.
package ops

import (
	"github.com/capstan-fs/capstan/internal/base/auditlog"
	"github.com/capstan-fs/capstan/internal/base/lostdata"
	"github.com/capstan-fs/capstan/mds/internal/ancestry"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/crossrank"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/guard"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Placement decides which ranks serve directories.
type Placement interface {
	// Created and Renamed report the dentry of a new directory and of a moved inode.
	Created(dn *cache.Dentry)
	Renamed(dn *cache.Dentry)
	// BeforeFilling parks q if dir is new, and goes to another rank before it gets an entry.
	BeforeFilling(q *request.Request, dir *cache.Inode) errno.Code
}

// Server has the components that operations use.
type Server struct {
	*namespace.Tree
	Strays       *namespace.Strays
	Truncator    *purge.Truncator
	Requests     *request.Pipeline
	Caps         *issuer.Caps
	Transactions *crossrank.Manager
	Ancestry     *ancestry.Walker
	Guard        *guard.Guard
	Placement    Placement
	// Recreated reports the inode of a replayed create, on which its client may have claimed caps.
	Recreated func(*sessions.Session, *cache.Inode)
	Layouts   *layout.Policy

	vxattrs          map[string]Vxattr
	nextOlderWarning int64
}

// Register adds the operations to the pipeline.
func (s *Server) Register() {
	add := func(op request.Op, codes ...wire.Op) {
		for _, code := range codes {
			s.Requests.Register(code, op)
		}
	}
	add(lookup{s}, wire.OpLookup)
	add(getattr{s}, wire.OpGetattr, wire.OpGetxattrs)
	add(getvxattr{s}, wire.OpGetvxattr)
	add(readdir{s}, wire.OpReaddir)
	add(open{s}, wire.OpOpen)
	add(statfs{s}, wire.OpStatfs)
	add(create{s}, wire.OpCreate, wire.OpMkdir, wire.OpMknod, wire.OpSymlink)
	add(tmpfile{s}, wire.OpTmpfile)
	add(link{s}, wire.OpLink)
	add(unlink{s}, wire.OpUnlink, wire.OpRmdir)
	add(rename{s}, wire.OpRename)
	add(setattr{s}, wire.OpSetattr)
	add(setxattr{s}, wire.OpSetxattr, wire.OpRmxattr)
	add(clone{s}, wire.OpClone)
	add(atime{s}, wire.OpAtime)
	s.Requests.Unfinished = s.unfinished
	s.vxattrs = s.statisticsVxattrs()
	s.addLayoutVxattrs()
	s.AddVxattr(auditlog.Xattr, Vxattr{Get: setaudit{s}.show, Set: setaudit{s}, inherited: true})
	s.AddVxattr(lostdata.GuessedXattr, Vxattr{Set: acceptGuess{s}})
}

// planInode sets q.In to the inode that q addresses, with all its attributes cached.
func planInode(q *request.Request) (e errno.Code) {
	if q.In, e = q.Inode(q.Ino); e != errno.OK {
		return e
	}
	return q.FetchHeader(q.In)
}

// liveDir returns the directory in which q adds an entry. A removed one takes none.
func liveDir(q *request.Request) (*cache.Inode, errno.Code) {
	dir, e := q.Dir(q.Ino)
	if e == errno.OK && dir.IsStray() {
		q.DependOn(&dir.Stamp)
		return nil, errno.ENOENT
	}
	return dir, e
}

// statIfCached describes in if the client has a cap on it.
func statIfCached(q *request.Request, in *cache.Inode) *wire.InodeStat {
	if in.Caps.Get(q.Session.ID()) == nil {
		return nil
	}
	return q.Stat(in)
}

// Clients check permissions. The rank checks that the facts they relied on still hold (wire.Expect),
// and enforces the immutable and append-only flags. A replayed request has passed these checks.

// notOwner reports whether the client wrongly expects the caller to own q.In.
func notOwner(q *request.Request) bool {
	return q.Expect != nil && !q.Replayed && q.Expect.Owner && q.In.Rec.UID != q.UID
}

// flagsOf returns the flags of in, which may be nil, that bind the request.
func flagsOf(q *request.Request, in *cache.Inode) wire.InodeFlags {
	if in == nil || q.Replayed {
		return 0
	}
	return in.Rec.Flags()
}

// protected reports whether flags forbid a change of dn or of the links of in.
func protected(q *request.Request, dn *cache.Dentry, in *cache.Inode) bool {
	return !q.Replayed && namespace.Protected(dn) || flagsOf(q, in) != 0
}
