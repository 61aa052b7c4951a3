package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// lookup: the name's binding under dn rd, and what is known of the inode at no cost. The
// name may be absent: ENOENT with a negative lease. "." and ".." are asked by number, for
// those who hold a file handle (op_lookupino.go).
var opLookup = opDesc{
	name: "lookup",
	plan: func(r *Rank, q *request.Request) errno.Code {
		if q.Name == "." || q.Name == ".." {
			return r.planByNumber(q)
		}
		up, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		dn, e := q.Lookup(up, q.Name)
		if e != ok {
			return e
		}
		q.Dn = dn
		q.Locks.Rd(&dn.Lock[0])
		q.Far = nil
		if dn.IsForeignDir() || dn.IsForeignFile() {
			q.In = nil
			return r.planFar(q, dn)
		}
		if !dn.IsNull() {
			q.In, e = q.Follow(dn)
			if e == ok && q.In.IsDir() {
				e = q.FetchHeader(q.In)
			}
			return e
		}
		q.In = nil
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		rep := &wire.Reply{Tid: q.Tid}
		if q.Dn != nil {
			q.DependOn(&q.Dn.Stamp)
			rep.Lease = r.leases.Grant(q.Dn, q.Session)
		}
		if q.Far != nil {
			rep.Far = q.Far
		} else if q.In == nil {
			rep.Errno = uint32(eNOENT)
		} else {
			rep.Target = q.Stat(q.In)
		}
		q.Reply(rep)
		return ok
	},
}

// planFar finds whose the inode is that a name leads to, which is another rank's.
func (r *Rank) planFar(q *request.Request, dn *cache.Dentry) errno.Code {
	if dn.IsForeignFile() {
		q.Far = &wire.Far{Ino: dn.Ino(), Rank: r.locator.FileRank(dn), Type: dn.Type()}
		return ok
	}
	m, e := q.SubtreeOf(dn)
	if e != ok {
		return e
	}
	q.Far = &wire.Far{Ino: dn.Ino(), Rank: m.Rank, Type: record.ModeDir}
	return ok
}
