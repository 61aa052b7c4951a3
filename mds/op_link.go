package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// link: another name. At the second one the inode moves to links/ and every name becomes
// remote; it never moves back (5.1). A tmpfile gets its first name by moving out of strays.
var opLink = opDesc{
	name: "link",
	plan: func(r *Rank, q *request) errno {
		up, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		if up.IsStray() {
			q.restOn(&up.Stamp) // so is the removal, if it is another's
			return eNOENT
		}
		in, e := r.inodeOf(q, q.Other)
		if e == eXDEV {
			return r.together(q, q.away)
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
		dn, e := r.nameOf(q, up, q.Name)
		if e != ok {
			return e
		}
		q.dn, q.in, q.home = dn, in, nil
		q.set.X(&dn.Lock[0])
		r.wrNames(q, up)
		q.set.X(&in.Lock[cache.LockLink])
		if in.Rec.Nlink == 1 && !isLinksDir(in.Primary().Dir().Inode().Ino()) {
			// Re-homing changes no binding; the x on the old name only keeps others out.
			q.pinDentry(in.Primary())
			q.set.X(&in.Primary().Lock[0])
			q.home, e = r.linksDentry(q, in.Ino())
			return e
		}
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		dn, in := q.dn, q.in
		q.restOn(&dn.Stamp)
		q.restOn(&dn.Parent().Stamp)
		q.restOn(&in.Stamp)
		if !dn.IsNull() {
			return eEXIST
		}
		if e := q.permitName(dn, in); e != ok {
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
		case q.home != nil:
			r.settleInLinks(ent, in, q.home)
			r.cache.Bind(dn, record.Remote, in)
			v.AddBack(r.subtrees.Backpointer(dn))
		default:
			r.cache.Bind(dn, record.Remote, in)
			v.AddBack(r.subtrees.Backpointer(dn))
			ent.AddDentry(in.Primary())
		}
		v.Nlink++
		v.Change++
		r.count(dn, +1)
		r.touchDir(dn.Dir())
		ent.AddDentry(dn)
		q.pos = r.sessions.Commit(ent, q.sess, q.Tid, in.Ino(), q.rest)
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, in, wire.MaskAll), Lease: r.leases.GrantOwn(dn, q.sess)})
		return ok
	},
}
