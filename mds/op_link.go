package mds

import (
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
		if up.isStray() {
			q.restOn(&up.rest) // so is the removal, if it is another's
			return eNOENT
		}
		in, e := r.inodeOf(q, q.Other)
		if e == eXDEV {
			return r.together(q, q.away)
		}
		if e != ok {
			return e
		}
		if in.isDir() {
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
		q.set.X(&dn.locks[0])
		r.wrNames(q, up)
		q.set.X(&in.locks[lockLink])
		if in.rec.Nlink == 1 && !isLinksDir(in.home.dir.in.ino()) {
			// Re-homing changes no binding; the x on the old name only keeps others out.
			q.pinDentry(in.home)
			q.set.X(&in.home.locks[0])
			q.home, e = r.linksDentry(q, in.ino())
			return e
		}
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		dn, in := q.dn, q.in
		q.restOn(&dn.stamp)
		q.restOn(&dn.up().rest)
		q.restOn(&in.rest)
		if !dn.isNull() {
			return eEXIST
		}
		if e := q.permitName(dn, in); e != ok {
			return e
		}
		switch {
		case in.purging:
			return eNOENT
		case in.rec.Nlink >= wire.MaxLink || in.rec.BackBytes() > record.MaxBackBytes:
			return eMLINK
		}
		ent := r.newEntry()
		ent.by(q.sess, q.Tid, in.ino(), q.rest)
		v := &in.rec
		v.Ctime = wire.MaxTime(v.Ctime, r.wall)
		switch {
		case v.Nlink == 0:
			in.setScopes()
			stray := in.home
			r.count(stray, -1)
			r.unbind(stray)
			ent.dentry(stray)
			r.bind(dn, record.Primary, in)
		case q.home != nil:
			r.settleInLinks(ent, in, q.home)
			r.bind(dn, record.Remote, in)
			v.AddBack(dn.back())
		default:
			r.bind(dn, record.Remote, in)
			v.AddBack(dn.back())
			ent.dentry(in.home)
		}
		v.Nlink++
		v.Change++
		r.count(dn, +1)
		r.touchDir(dn.dir)
		ent.dentry(dn)
		q.pos = r.submit(ent)
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, in, wire.MaskAll), Lease: r.leaseOwn(dn, q.sess)})
		return ok
	},
}
