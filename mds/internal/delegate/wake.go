package delegate

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// wake runs an asynchronous lookup, by which a client says that it uses a dormant cap again. It takes
// no locks (RD2), and fails only if the client's silence has ended the delegation.
type wake Service

func holdsRead(client *sessions.Session, dir *cache.Inode) bool {
	if dir == nil || !dir.IsDir() {
		return false
	}
	rec := dir.Caps.Get(client.ID())
	return rec != nil && rec.Issued.Has(caps.FileCache)
}

func (s *wake) Plan(q *request.Request) (e errno.Code) {
	dir := s.Requests.Cache.Inode(q.Ino)
	if !holdsRead(q.Session, dir) || q.Session.Policy != nil && s.Requests.Guard.Outside(q.Session, dir) {
		return errno.EAGAIN
	}
	if q.Dn, e = q.Lookup(dir, q.Name); e != errno.OK {
		return e
	}
	if q.Dn.Kind() != record.Primary || q.Dn.Ino() != q.GivenIno {
		return (*async)(s).report(q, errno.EINVAL)
	}
	if q.In, e = q.Follow(q.Dn); e == errno.OK && !q.In.MayHaveDormantCaps() {
		return (*async)(s).report(q, errno.EINVAL)
	}
	return e
}

func (s *wake) Apply(q *request.Request) errno.Code {
	rep := &wire.Reply{}
	rep.Target, q.Stamp = s.Requests.Caps.ReadDelegations.Wake(q.In, q.Session)
	return q.Reply(rep)
}
