package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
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
		q.set.X(&dn.Lock[0])
		if dn.IsNull() {
			return ok
		}
		if dn.IsForeignDir() {
			q.restOn(&dn.Stamp)
			if q.Op == wire.OpUnlink {
				return eISDIR
			}
			return r.wantBack(q, dn) // its owner knows whether it is empty
		}
		if dn.IsForeignFile() {
			if q.Op == wire.OpRmdir {
				q.restOn(&dn.Stamp)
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
		q.restOn(&dn.Stamp)
		if dn.IsNull() {
			return eNOENT
		}
		q.restOn(&dn.Parent().Stamp)
		q.restOn(&in.Stamp)
		if q.rebound(in.Ino(), 0) {
			return eAGAIN
		}
		if e := q.permitName(dn, in); e != ok {
			return e
		}
		if q.Op == wire.OpRmdir {
			if !in.IsDir() {
				return eNOTDIR
			}
			q.restOn(&in.ContentsStamp)
			if in.Dir().Header.Entries != 0 {
				return eNOTEMPTY
			}
		} else if in.IsDir() {
			return eISDIR
		}
		ent := r.updates.Begin()
		r.loseName(ent, dn, in)
		r.touchDir(dn.Dir())
		q.pos = r.sessions.Commit(ent, q.sess, q.Tid, in.Ino(), q.rest)
		rep := &wire.Reply{Tid: q.Tid, Dir: r.showDir(q, dn.Parent()), Lease: r.leases.GrantOwn(dn, q.sess)}
		if in.Caps.Get(uint64(q.sess.ID())) != nil {
			rep.Target = r.show(q, in, wire.MaskAll)
		}
		r.reply(q, rep)
		r.noteStray(in)
		return ok
	},
}

// planLoss names what taking one name from in needs: its link count, and when it was the
// last name the dentries of its old and new home. A directory must be known whole.
func (r *Rank) planLoss(q *request, in *cache.Inode, asDir bool) errno {
	q.set.X(&in.Lock[cache.LockLink])
	if in.IsDir() {
		if !asDir {
			return ok // apply answers EISDIR
		}
		q.set.X(r.policy(in))
		if _, e := r.complete(q, in); e != ok {
			return e
		}
		if in.Dir().Header.Entries == 0 && len(in.Dir().Frags()) > 0 {
			if e := r.dissolve(q, in); e != ok {
				return e
			}
		}
		q.set.Rd(&in.Lock[cache.LockFile])
	}
	if in.Rec.Nlink > 1 {
		return ok
	}
	if in.Primary().Dir().Inode() != r.cache.Base() && isLinksDir(in.Primary().Dir().Inode().Ino()) {
		q.set.X(&in.Primary().Lock[0])
	}
	_, e := r.strayDentry(q, in.Ino())
	return e
}

// loseName takes dn from in and puts both into ent. At nlink 0 the inode moves to its stray
// dentry; an inode with other names loses a back-pointer.
func (r *Rank) loseName(ent *entry, dn *cache.Dentry, in *cache.Inode) {
	wasHome := dn.Kind() == record.Primary
	r.count(dn, -1)
	if !wasHome {
		r.loseCharge(in, dn)
		in.Rec.RemoveBack(r.subtrees.Backpointer(dn))
	}
	r.cache.Unbind(dn)
	ent.AddDentry(dn)
	in.Rec.Ctime = wire.MaxTime(in.Rec.Ctime, r.env.Wall)
	in.Rec.Nlink--
	in.Rec.Change++
	if in.Rec.Nlink > 0 {
		ent.AddDentry(in.Primary())
		return
	}
	r.leaveHome(ent, in)
	r.scopes.unlinked(in, dn.Parent())
	r.moveIn(ent, in, r.cache.StrayDir(in.Ino()))
}
