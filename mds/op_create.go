package mds

import (
	"github.com/capstan-fs/capstan/internal/wrong"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/wire"
)

// create, mkdir, mknod, symlink: a new inode at home under a name that is absent.
var opCreate = opDesc{
	name: "create",
	plan: func(r *Rank, q *request) errno {
		up, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		if up.IsStray() {
			q.restOn(&up.Stamp) // so is the removal, if it is another's
			return eNOENT       // a removed directory takes no names
		}
		if q.Op == wire.OpSymlink && (q.Target == "" || len(q.Target) > wire.MaxSymlink) {
			if q.Target == "" {
				return eNOENT
			}
			return eNAMETOOLONG
		}
		dn, e := r.nameOf(q, up, q.Name)
		if e != ok {
			return e
		}
		q.dn = dn
		if r.cfg.Wrong.Has(wrong.ExclTwice) {
			q.OpenFlags &^= oEXCL
		}
		if q.Op == wire.OpCreate && !dn.IsNull() && q.OpenFlags&oEXCL == 0 {
			// Somebody else was faster: an open of what is there. It changes nothing, so a
			// resend may run again.
			q.set.Rd(&dn.Lock[0])
			if dn.IsForeignDir() {
				q.restOn(&dn.Stamp)
				return eISDIR
			}
			if q.far = nil; dn.IsForeignFile() {
				return r.planFar(q, dn)
			}
			q.in, e = r.target(q, dn)
			return e
		}
		if r.full() && dn.IsNull() {
			return eNOSPC
		}
		if e := r.admit(q); e != ok {
			return e
		}
		q.set.X(&dn.Lock[0])
		q.set.Rd(&up.Lock[cache.LockAuth])
		r.wrNames(q, up)
		q.in = nil
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		dn := q.dn
		dir := dn.Parent()
		q.restOn(&dn.Stamp)
		if !dn.IsNull() {
			if q.Op == wire.OpCreate && q.OpenFlags&oEXCL == 0 {
				if q.far != nil { // its rank has to open it
					r.reply(q, &wire.Reply{Tid: q.Tid, Far: q.far, Lease: r.leases.Grant(dn, q.sess), Existed: true})
					return ok
				}
				if q.in.IsDir() {
					return eISDIR
				}
				if !q.flagsOf(q.in).AllowsOpen(q.OpenFlags) {
					q.restOn(&q.in.Stamp)
					return ePERM
				}
				if !q.replay && !r.caps.MayOpen(q.in, q.sess, q.Want) { // a replay gets no caps, and the whole rank waits for it
					return r.parkOpen(q)
				}
				r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, q.in, wire.MaskAll), Lease: r.leases.Grant(dn, q.sess), Existed: true})
				return ok
			}
			return eEXIST
		}
		ino, e := r.allocIno(q)
		if e != ok {
			return e
		}
		q.restOn(&dir.Stamp)
		rec, e := r.newRecord(q, dir, ino)
		if e != ok {
			return e
		}
		in := r.cache.Add(rec)
		r.cache.Bind(dn, record.Primary, in)
		r.count(dn, +1)
		if in.IsDir() {
			r.cache.CreateDir(in)
		}
		r.touchDir(dn.Dir())
		if q.Op == wire.OpCreate {
			issuer.InitRange(in, q.sess, q.Want)
		}
		if q.replay {
			r.recovery.Recreated(q.sess, in)
		}
		ent := r.updates.Begin()
		ent.AddDentry(dn)
		if in.Dir() != nil {
			ent.AddHeader(in.Dir()) // its times; and an object for every directory
		}
		q.pos = r.sessions.Commit(ent, q.sess, q.Tid, ino, q.rest)
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, in, wire.MaskAll), Lease: r.leases.GrantOwn(dn, q.sess), Dir: r.showDir(q, dir)})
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
	plan: func(r *Rank, q *request) errno {
		up, e := r.dirOfRequest(q, q.Ino)
		if e != ok {
			return e
		}
		if r.full() {
			return eNOSPC
		}
		q.in = up
		q.set.Rd(&up.Lock[cache.LockAuth])
		return ok
	},
	apply: func(r *Rank, q *request) errno {
		ino, e := r.allocIno(q)
		if e != ok {
			return e
		}
		stray, e := r.strayDentry(q, ino)
		if e != ok {
			return e
		}
		q.restOn(&q.in.Stamp)
		rec, e := r.newRecord(q, q.in, ino)
		if e != ok {
			return e
		}
		rec.Nlink = 0
		in := r.cache.Add(rec)
		if policy := q.sess.Policy; policy.HasPath() {
			setScopes(in, policy.Scope.String())
		}
		r.cache.Bind(stray, record.Primary, in)
		r.count(stray, +1)
		issuer.InitRange(in, q.sess, q.Want)
		if q.replay {
			r.recovery.Recreated(q.sess, in)
		}
		ent := r.updates.Begin()
		ent.AddDentry(stray)
		q.pos = r.sessions.Commit(ent, q.sess, q.Tid, ino, q.rest)
		r.reply(q, &wire.Reply{Tid: q.Tid, Target: r.show(q, in, wire.MaskAll)})
		r.noteStray(in)
		return ok
	},
}

// Open flags that ranks look at: Linux's.
const (
	oEXCL = 0o200
)

// makes is the type of what a request makes; 0: nothing.
func makes(m *wire.Request) uint32 {
	switch m.Op {
	case wire.OpCreate, wire.OpTmpfile:
		return record.ModeReg
	case wire.OpMkdir:
		return record.ModeDir
	case wire.OpSymlink:
		return record.ModeLink
	case wire.OpMknod:
		switch typ := m.Mode & record.ModeType; typ {
		case 0:
			return record.ModeReg
		case record.ModeReg, record.ModeFifo, record.ModeSocket, record.ModeChar, record.ModeBlock:
			return typ
		}
	}
	return 0
}

// newRecord is the record of an inode made by q in dir: owner, setgid directories, the mode
// through umask or default ACL.
func (r *Rank) newRecord(q *request, dir *cache.Inode, ino wire.Ino) (record.Inode, errno) {
	typ := makes(q.Request)
	if typ == 0 {
		return record.Inode{}, eINVAL
	}
	if q.flagsOf(dir)&wire.InodeImmutable != 0 {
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
	r.owes(d.Whole().Inode())
}
