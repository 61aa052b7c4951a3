package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// link: another name. At the second one the inode moves to links/ and every name becomes
// remote; it never moves back (5.1). A tmpfile gets its first name by moving out of strays.
var opLink = opDesc{
	name: "link",
	plan: func(r *Rank, q *request.Request) errno.Code {
		up, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		if up.IsStray() {
			q.DependOn(&up.Stamp) // so is the removal, if it is another's
			return eNOENT
		}
		in, e := q.Inode(q.Other)
		if e == eXDEV {
			return r.together(q, q.Remote.Ino)
		}
		if e != ok {
			return e
		}
		if in.IsDir() {
			return ePERM
		}
		if r.full() {
			return eNOSPC
		}
		dn, e := q.Lookup(up, q.Name)
		if e != ok {
			return e
		}
		q.Dn, q.In, ext(q).home = dn, in, nil
		q.Locks.X(&dn.Lock[0])
		r.wrNames(q, up)
		q.Locks.X(&in.Lock[cache.LockLink])
		if in.Rec.Nlink == 1 && !isLinksDir(in.Primary().Dir().Inode().Ino()) {
			// Re-homing changes no binding; the x on the old name only keeps others out.
			q.PinDentry(in.Primary())
			q.Locks.X(&in.Primary().Lock[0])
			ext(q).home, e = q.LinksDentry(in.Ino())
			return e
		}
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		dn, in := q.Dn, q.In
		q.DependOn(&dn.Stamp)
		q.DependOn(&dn.Parent().Stamp)
		q.DependOn(&in.Stamp)
		if !dn.IsNull() {
			return eEXIST
		}
		if e := permitName(q, dn, in); e != ok {
			return e
		}
		switch {
		case in.Purging:
			return eNOENT
		case in.Rec.Nlink >= wire.MaxLink || in.Rec.BackBytes() > record.MaxBackBytes:
			return eMLINK
		}
		ent := r.updates.Begin()
		v := &in.Rec
		v.Ctime = wire.MaxTime(v.Ctime, r.env.Wall)
		switch {
		case v.Nlink == 0:
			setScopes(in)
			r.leaveHome(ent, in)
			r.cache.Bind(dn, record.Primary, in)
		case ext(q).home != nil:
			r.settleInLinks(ent, in, ext(q).home)
			r.cache.Bind(dn, record.Remote, in)
			v.AddBack(r.subtrees.Backpointer(dn))
		default:
			r.cache.Bind(dn, record.Remote, in)
			v.AddBack(r.subtrees.Backpointer(dn))
			ent.AddDentry(in.Primary())
		}
		v.Nlink++
		v.Change++
		r.stats.Count(dn, +1)
		r.touchDir(dn.Dir())
		ent.AddDentry(dn)
		q.Commit(ent, in.Ino())
		q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in), Lease: r.leases.GrantOwn(dn, q.Session)})
		return ok
	},
}
