package ops

import (
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

const waitPool = "a newer map may have the data pool"

// setlayout sets or removes ceph.dir.layout, ceph.file.layout or one of their fields.
type setlayout struct {
	*Server
	file  bool
	field string
}

func (s *Server) addLayoutVxattrs() {
	for _, name := range []string{wire.DirLayoutXattr, wire.FileLayoutXattr} {
		for _, field := range append([]string{""}, layout.Fields...) {
			op := setlayout{s, name == wire.FileLayoutXattr, field}
			s.AddVxattr(strings.TrimSuffix(name+"."+field, "."), Vxattr{Set: op, file: op.file,
				inherited: !op.file && field == layout.JSON,
				Get:       func(in *cache.Inode) string { return s.Layouts.Show(in, field) }})
		}
	}
}

func (s setlayout) Plan(q *request.Request) errno.Code {
	switch e := planInode(q); {
	case e != errno.OK:
		return e
	case q.Op == wire.OpRmxattr && (s.file || s.field != "" || !q.In.IsDir()):
		return errno.ENODATA
	case s.file && !q.In.IsReg(), !s.file && !q.In.IsDir():
		return errno.EINVAL
	case s.file:
		q.Locks.X(&q.In.Lock[cache.LockFile]) // flushes buffered writes, and stops all I/O
		return errno.OK
	}
	if e := s.Layouts.Await(q, q.In); e != errno.OK {
		return e
	}
	q.Locks.X(s.Replicas.Ancestors.Lock(q.In))
	q.Locks.X(&q.In.Lock[cache.LockXattr])
	return q.RecallBelow(q.In) // their holders know the old layout
}

func (s setlayout) Apply(q *request.Request) errno.Code {
	in := q.In
	q.DependOn(&in.Stamp)
	if flagsOf(q, in) != 0 {
		return errno.EPERM
	}
	l, e := s.requested(q)
	if e != errno.OK {
		return e
	}
	if !s.file {
		in.Rec.SetLayout(l)
		s.CommitAttrs(q)
		return s.ReplyAttrs(q)
	}
	if in.Rec.Moving() {
		return errno.EBUSY // its objects in another pool are about to be removed
	}
	for _, rec := range in.Caps.All() {
		if holder := s.Requests.Sessions.Get(rec.Client); holder != nil && !understands(holder, l) {
			return errno.EBUSY // it would keep the layout that it has cached
		}
	}
	// A new write range is granted only when it is durable, so no data can precede this entry.
	in.Rec.Ranges = nil
	in.Rec.SetLayout(l)
	s.CommitAttrs(q)
	return q.ReplySafe(&wire.Reply{Target: q.Stat(in)})
}

// requested returns the new layout, which is zero for a removal.
func (s setlayout) requested(q *request.Request) (wire.Layout, errno.Code) {
	switch l, remove := s.Layouts.Effective(q.In), q.Op == wire.OpRmxattr; {
	case remove && q.Ino == wire.RootIno:
		return l, errno.EINVAL
	case remove && q.In.Rec.Layout().ObjectSize == 0:
		return l, errno.ENODATA
	case remove:
		return wire.Layout{}, errno.OK
	case s.file && q.In.Rec.Size+s.Strays.Extent(q.In) != 0:
		return l, errno.ENOTEMPTY
	case !s.Layouts.Parse(&l, s.field, string(q.Xval)) || !l.Valid():
		return l, errno.EINVAL
	case !s.Layouts.IsDataPool(l.Pool):
		return l, s.awaitPool(q)
	default:
		return l, errno.OK
	}
}

// awaitPool lets the map arrive that has just added a pool, and then refuses.
func (s setlayout) awaitPool(q *request.Request) errno.Code {
	w := request.State[peerWork](q)
	if w.awaitedMap || q.Replayed {
		return errno.EINVAL
	}
	w.awaitedMap = true
	s.Env.OnNextMap(s.Env.Now+env.MapTimeoutNs, q.Waker())
	return q.Park(waitPool)
}

// understands reports whether a client finds the data of a file with layout l.
func understands(client *sessions.Session, l wire.Layout) bool {
	return !l.Striped() || client.Features&wire.ClientStriping != 0
}
