package mds

import (
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// create, mkdir, mknod, symlink: a new inode at home under a name that is absent.
var opCreate = opDesc{
	name: "create",
	plan: func(r *Rank, q *request.Request) errno.Code {
		up, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		if up.IsStray() {
			q.DependOn(&up.Stamp) // so is the removal, if it is another's
			return eNOENT         // a removed directory takes no names
		}
		if q.Op == wire.OpSymlink && (q.Target == "" || len(q.Target) > wire.MaxSymlink) {
			if q.Target == "" {
				return eNOENT
			}
			return eNAMETOOLONG
		}
		dn, e := q.Lookup(up, q.Name)
		if e != ok {
			return e
		}
		q.Dn = dn
		if r.cfg.Wrong.Has(wrong.ExclTwice) {
			q.OpenFlags &^= oEXCL
		}
		if q.Op == wire.OpCreate && !dn.IsNull() && q.OpenFlags&oEXCL == 0 {
			// Somebody else was faster: an open of what is there. It changes nothing, so a
			// resend may run again.
			q.Locks.Rd(&dn.Lock[0])
			if dn.IsForeignDir() {
				q.DependOn(&dn.Stamp)
				return eISDIR
			}
			if q.Far = nil; dn.IsForeignFile() {
				return r.planFar(q, dn)
			}
			q.In, e = q.Follow(dn)
			return e
		}
		if r.full() && dn.IsNull() {
			return eNOSPC
		}
		if e := q.Admit(); e != ok {
			return e
		}
		q.Locks.X(&dn.Lock[0])
		q.Locks.Rd(&up.Lock[cache.LockAuth])
		r.wrNames(q, up)
		q.In = nil
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		dn := q.Dn
		dir := dn.Parent()
		q.DependOn(&dn.Stamp)
		if !dn.IsNull() {
			if q.Op == wire.OpCreate && q.OpenFlags&oEXCL == 0 {
				if q.Far != nil { // its rank has to open it
					q.Reply(&wire.Reply{Tid: q.Tid, Far: q.Far, Lease: r.leases.Grant(dn, q.Session), Existed: true})
					return ok
				}
				if q.In.IsDir() {
					return eISDIR
				}
				if !flagsOf(q, q.In).AllowsOpen(q.OpenFlags) {
					q.DependOn(&q.In.Stamp)
					return ePERM
				}
				if !q.Replayed && !r.caps.MayOpen(q.In, q.Session, q.Want) { // a replay gets no caps, and the whole rank waits for it
					return r.parkOpen(q)
				}
				q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(q.In), Lease: r.leases.Grant(dn, q.Session), Existed: true})
				return ok
			}
			return eEXIST
		}
		ino, e := r.allocIno(q)
		if e != ok {
			return e
		}
		q.DependOn(&dir.Stamp)
		rec, e := r.newRecord(q, dir, ino)
		if e != ok {
			return e
		}
		in := r.cache.Add(rec)
		r.cache.Bind(dn, record.Primary, in)
		r.stats.Count(dn, +1)
		if in.IsDir() {
			r.cache.CreateDir(in)
		}
		r.touchDir(dn.Dir())
		if q.Op == wire.OpCreate {
			issuer.InitRange(in, q.Session, q.Want)
		}
		if q.Replayed {
			r.recovery.Recreated(q.Session, in)
		}
		ent := r.updates.Begin()
		ent.AddDentry(dn)
		if in.Dir() != nil {
			ent.AddHeader(in.Dir()) // its times; and an object for every directory
		}
		q.Commit(ent, ino)
		q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in), Lease: r.leases.GrantOwn(dn, q.Session), Dir: q.StatDir(dir)})
		if in.IsDir() {
			r.placeNew(dn)
		}
		return ok
	},
}

// tmpfile: a new inode without a name, at home in strays; it lives while it is open or until
// link gives it a name.
var opTmpfile = opDesc{
	name: "tmpfile",
	plan: func(r *Rank, q *request.Request) errno.Code {
		up, e := q.Dir(q.Ino)
		if e != ok {
			return e
		}
		if r.full() {
			return eNOSPC
		}
		q.In = up
		q.Locks.Rd(&up.Lock[cache.LockAuth])
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		ino, e := r.allocIno(q)
		if e != ok {
			return e
		}
		stray, e := q.StrayDentry(ino)
		if e != ok {
			return e
		}
		q.DependOn(&q.In.Stamp)
		rec, e := r.newRecord(q, q.In, ino)
		if e != ok {
			return e
		}
		rec.Nlink = 0
		in := r.cache.Add(rec)
		if policy := q.Session.Policy; policy.HasPath() {
			setScopes(in, policy.Scope.String())
		}
		r.cache.Bind(stray, record.Primary, in)
		r.stats.Count(stray, +1)
		issuer.InitRange(in, q.Session, q.Want)
		if q.Replayed {
			r.recovery.Recreated(q.Session, in)
		}
		ent := r.updates.Begin()
		ent.AddDentry(stray)
		q.Commit(ent, ino)
		q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in)})
		r.noteStray(in)
		return ok
	},
}

// Open flags that ranks look at: Linux's.
const (
	oEXCL = 0o200
)

// newRecord is the record of an inode made by q in dir: owner, setgid directories, the mode
// through umask or default ACL.
func (r *Rank) newRecord(q *request.Request, dir *cache.Inode, ino wire.Ino) (record.Inode, errno.Code) {
	typ := request.CreatedType(q.Request)
	if typ == 0 {
		return record.Inode{}, eINVAL
	}
	if flagsOf(q, dir)&wire.InodeImmutable != 0 {
		return record.Inode{}, ePERM
	}
	now := r.env.Wall
	rec := record.Inode{Ino: ino, Mode: typ | q.Mode&record.ModePerm, UID: q.UID, GID: q.GID, Nlink: 1,
		Atime: now, Mtime: now, Ctime: now, Btime: now, Change: 1}
	switch typ {
	case record.ModeReg:
		rec.Pool, rec.ObjectSize = r.cfg.DataPool, r.cfg.ObjectSize
	case record.ModeLink:
		rec.Target, rec.Size, rec.Mode = q.Target, uint64(len(q.Target)), record.ModeLink|0o777
	case record.ModeChar, record.ModeBlock:
		rec.Rdev = q.Rdev
	}
	if dir.Rec.Mode&record.ModeSGID != 0 {
		rec.GID = dir.Rec.GID
		if typ == record.ModeDir {
			rec.Mode |= record.ModeSGID
		}
	}
	if typ != record.ModeLink {
		inheritACL(&rec, dir, q.Umask)
	}
	return rec, ok
}

// touchDir notes a change of the directory's set of entries.
func (r *Rank) touchDir(d *cache.Dir) {
	for at := d; at != nil; at = at.FragOf() {
		h := &at.Header
		h.Mtime = r.env.Wall
		h.Ctime = wire.MaxTime(h.Ctime, r.env.Wall)
		h.Change++
		h.RCtime = wire.MaxTime(h.RCtime, h.Ctime)
	}
	r.stats.MarkDirty(d.Whole().Inode())
}
