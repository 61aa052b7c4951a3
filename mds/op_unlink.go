package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// unlink, rmdir: the name goes; at nlink 0 the inode becomes a stray until nobody uses it.
var opUnlink = opDesc{
	name: "unlink",
	plan: func(r *Rank, q *request) errno {
		up, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		dn, e := r.nameOf(q, up, q.Name)
		if e != ok {
			return e
		}
		q.dn, q.in = dn, nil
		q.set.X(&dn.locks[0])
		if dn.isNull() {
			return ok
		}
		if dn.far() {
			q.restOn(&dn.stamp)
			if q.Op == wire.OpUnlink {
				return eISDIR
			}
			return r.wantBack(q, dn) // its owner knows whether it is empty
		}
		if dn.farFile() {
			if q.Op == wire.OpRmdir {
				q.restOn(&dn.stamp)
				return eNOTDIR
			}
			return r.together(q, 0)
		}
		in, e := r.target(q, dn)
		if e != ok {
			return e
		}
		q.in = in
		r.wrNames(q, up)
		return r.planLoss(q, in, q.Op == wire.OpRmdir)
	},
	apply: func(r *Rank, q *request) errno {
		dn, in := q.dn, q.in
		q.restOn(&dn.stamp)
		if dn.isNull() {
			return eNOENT
		}
		q.restOn(&dn.up().rest)
		q.restOn(&in.rest)
		if q.rebound(in.ino(), 0) {
			return eAGAIN
		}
		if e := q.permitName(dn, in); e != ok {
			return e
		}
		if q.Op == wire.OpRmdir {
			if !in.isDir() {
				return eNOTDIR
			}
			q.restOn(&in.contents)
			if in.dir.hdr.Entries != 0 {
				return eNOTEMPTY
			}
		} else if in.isDir() {
			return eISDIR
		}
		ent := r.newEntry()
		ent.by(q.sess, q.Tid, in.ino(), q.rest)
		r.loseName(ent, dn, in)
		r.touchDir(dn.dir)
		q.pos = r.submit(ent)
		rep := &wire.Reply{Tid: q.Tid, Dir: r.showDir(q, dn.up()), Lease: r.leaseOwn(dn, q.sess)}
		if in.ledger.Get(uint64(q.sess.key)) != nil {
			rep.Target = r.show(q, in, wire.MaskAll)
		}
		r.reply(q, rep)
		r.noteStray(in)
		return ok
	},
}

// planLoss names what taking one name from in needs: its link count, and when it was the
// last name the dentries of its old and new home. A directory must be known whole.
func (r *Rank) planLoss(q *request, in *inode, asDir bool) errno {
	q.set.X(&in.locks[lockLink])
	if in.isDir() {
		if !asDir {
			return ok // apply answers EISDIR
		}
		q.set.X(r.policy(in))
		if _, e := r.complete(q, in); e != ok {
			return e
		}
		if in.dir.hdr.Entries == 0 && len(in.dir.frags) > 0 {
			if e := r.dissolve(q, in); e != ok {
				return e
			}
		}
		q.set.Rd(&in.locks[lockFile])
	}
	if in.rec.Nlink > 1 {
		return ok
	}
	if in.home.dir.in != r.base && isLinksDir(in.home.dir.in.ino()) {
		q.set.X(&in.home.locks[0])
	}
	_, e := r.strayDentry(q, in.ino())
	return e
}

// loseName takes dn from in and puts both into ent. At nlink 0 the inode moves to its stray
// dentry; an inode with other names loses a back-pointer.
func (r *Rank) loseName(ent *entry, dn *dentry, in *inode) {
	wasHome := dn.kind == record.Primary
	r.count(dn, -1)
	if !wasHome {
		r.loseCharge(in, dn)
		in.rec.RemoveBack(dn.back())
	}
	r.unbind(dn)
	ent.dentry(dn)
	in.rec.Ctime = wire.MaxTime(in.rec.Ctime, r.wall)
	in.rec.Nlink--
	in.rec.Change++
	if in.rec.Nlink > 0 {
		ent.dentry(in.home)
		return
	}
	if !wasHome {
		home := in.home
		r.count(home, -1)
		r.unbind(home)
		ent.dentry(home)
	}
	r.scopes.unlinked(in, dn.up())
	stray := r.dentry(r.strayDir(in.ino()), strayName(in.ino()))
	r.bind(stray, record.Primary, in)
	r.count(stray, +1)
	ent.dentry(stray)
}
