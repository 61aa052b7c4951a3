package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// unlink, rmdir: the name goes; at nlink 0 the inode becomes a stray until nobody uses it.
var opUnlink = opDesc{
	name: "unlink",
	plan: func(r *Rank, q *request.Request) errno.Code {
		up, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		dn, e := q.Lookup(up, q.Name)
		if e != ok {
			return e
		}
		q.Dn, q.In = dn, nil
		q.Locks.X(&dn.Lock[0])
		if dn.IsNull() {
			return ok
		}
		if dn.IsForeignDir() {
			q.DependOn(&dn.Stamp)
			if q.Op == wire.OpUnlink {
				return eISDIR
			}
			return r.wantBack(q, dn) // its owner knows whether it is empty
		}
		if dn.IsForeignFile() {
			if q.Op == wire.OpRmdir {
				q.DependOn(&dn.Stamp)
				return eNOTDIR
			}
			return r.together(q, 0)
		}
		in, e := q.Follow(dn)
		if e != ok {
			return e
		}
		q.In = in
		r.wrNames(q, up)
		return r.planLoss(q, in, q.Op == wire.OpRmdir)
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		dn, in := q.Dn, q.In
		q.DependOn(&dn.Stamp)
		if dn.IsNull() {
			return eNOENT
		}
		q.DependOn(&dn.Parent().Stamp)
		q.DependOn(&in.Stamp)
		if rebound(q, in.Ino(), 0) {
			return eAGAIN
		}
		if e := permitName(q, dn, in); e != ok {
			return e
		}
		if q.Op == wire.OpRmdir {
			if !in.IsDir() {
				return eNOTDIR
			}
			q.DependOn(&in.ContentsStamp)
			if in.Dir().Header.Entries != 0 {
				return eNOTEMPTY
			}
		} else if in.IsDir() {
			return eISDIR
		}
		ent := r.updates.Begin()
		r.loseName(ent, dn, in)
		r.touchDir(dn.Dir())
		q.Commit(ent, in.Ino())
		rep := &wire.Reply{Tid: q.Tid, Dir: q.StatDir(dn.Parent()), Lease: r.leases.GrantOwn(dn, q.Session)}
		if in.Caps.Get(uint64(q.Session.ID())) != nil {
			rep.Target = q.Stat(in)
		}
		q.Reply(rep)
		r.noteStray(in)
		return ok
	},
}

// planLoss names what taking one name from in needs: its link count, and when it was the
// last name the dentries of its old and new home. A directory must be known whole.
func (r *Rank) planLoss(q *request.Request, in *cache.Inode, asDir bool) errno.Code {
	q.Locks.X(&in.Lock[cache.LockLink])
	if in.IsDir() {
		if !asDir {
			return ok // apply answers EISDIR
		}
		q.Locks.X(r.replicas.Ancestors.Lock(in))
		if _, e := q.Fetch(in); e != ok {
			return e
		}
		if in.Dir().Header.Entries == 0 && len(in.Dir().Frags()) > 0 {
			if e := r.dissolve(q, in); e != ok {
				return e
			}
		}
		q.Locks.Rd(&in.Lock[cache.LockFile])
	}
	if in.Rec.Nlink > 1 {
		return ok
	}
	if in.Primary().Dir().Inode() != r.cache.Base() && isLinksDir(in.Primary().Dir().Inode().Ino()) {
		q.Locks.X(&in.Primary().Lock[0])
	}
	_, e := q.StrayDentry(in.Ino())
	return e
}

// loseName takes dn from in and puts both into ent. At nlink 0 the inode moves to its stray
// dentry; an inode with other names loses a back-pointer.
func (r *Rank) loseName(ent *entry, dn *cache.Dentry, in *cache.Inode) {
	wasHome := dn.Kind() == record.Primary
	r.stats.Count(dn, -1)
	if !wasHome {
		r.stats.LoseCharge(in, dn)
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
