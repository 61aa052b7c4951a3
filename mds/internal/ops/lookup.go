package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// lookup returns a name's target with a lease, and what is known of the inode without a revoke. An
// absent name gets ENOENT with a negative lease.
type lookup struct{ *Server }

func (s lookup) Plan(q *request.Request) (e errno.Code) {
	if q.Name == "." || q.Name == ".." {
		return s.planByNumber(q)
	}
	if q.Dn, e = q.Dentry(q.Ino, q.Name); e != errno.OK {
		return e
	}
	return s.planTarget(q)
}

func (s lookup) Apply(q *request.Request) errno.Code {
	rep := &wire.Reply{Far: q.Far}
	if q.Dn != nil {
		s.Requests.ReadReplicas.Reading(q.Session, q.Dn.Parent(), q.In)
		q.DependOn(&q.Dn.Stamp)
		rep.Lease = s.Caps.Leases.Grant(q.Dn, q.Session)
	}
	if q.In != nil {
		rep.Target = q.Stat(q.In)
	} else if q.Far == nil {
		rep.Errno = uint32(errno.ENOENT)
	}
	return q.Reply(rep)
}

// planTarget rdlocks q.Dn, and sets q.In or q.Far to what it links to.
func (s *Server) planTarget(q *request.Request) (e errno.Code) {
	dn := q.Dn
	q.Locks.Rd(&dn.Lock[0])
	q.In, q.Far = nil, nil
	switch {
	case dn.IsForeignFile():
		q.Far = &wire.Far{Ino: dn.Ino(), Rank: s.FileRank(dn), Type: dn.Type()}
	case dn.IsForeignDir():
		var row *subtree.Row
		if row, e = q.SubtreeOf(dn); e == errno.OK {
			q.Far = &wire.Far{Ino: dn.Ino(), Rank: row.Rank, Type: dn.Type()}
		}
	case !dn.IsNull():
		if q.In, e = q.Follow(dn); e == errno.OK {
			e = q.FetchHeader(q.In)
		}
	}
	return e
}

// planByNumber resolves a file handle (name_to_handle_at, knfsd) or its parent. A number is never
// reused, so it needs no generation. An inode without links is stale.
func (s lookup) planByNumber(q *request.Request) errno.Code {
	in, e := q.Inode(q.Ino)
	q.In, q.Far = nil, nil
	if e == errno.OK && q.Name == ".." {
		parent, row := in.Parent(), s.Subtrees.Get(in.Ino())
		if !row.Is(record.Imported) && parent != nil {
			row = s.Subtrees.FragRow(parent)
		}
		switch {
		case !in.IsDir():
			return errno.ENOTDIR
		case in.Ino() == q.Other:
			return errno.ESTALE
		case row.Is(record.Imported):
			q.Far = &wire.Far{Ino: row.Parent, Rank: row.Rank}
			return s.withinMount(q, in)
		case parent != nil && !parent.IsSystem(): // else it is the root, or removed
			in, e = q.Inode(parent.Ino())
		}
	}
	if e != errno.OK {
		return e
	}
	if in.IsStray() {
		q.Stamp = issuer.StampFor(in, q.Session, wire.MaskLink)
		return errno.ESTALE
	}
	if e := s.withinMount(q, in); e != errno.OK {
		return e
	}
	q.In = in
	return q.FetchHeader(in)
}

// withinMount keeps a handle from leading out of a mounted subdirectory, which q.Other names.
func (s lookup) withinMount(q *request.Request, in *cache.Inode) errno.Code {
	if q.Other == 0 {
		return errno.OK
	}
	return s.Ancestry.Within(q, in, q.Other)
}
