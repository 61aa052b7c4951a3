package mds

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// setattr: mode, owner under iauth x; size and times under ifile x.
var opSetattr = opDesc{
	name: "setattr",
	plan: func(r *Rank, q *request.Request) errno.Code {
		in, e := q.Inode(q.Ino)
		if e != ok {
			return e
		}
		q.In = in
		if in.IsDir() {
			if e := q.FetchHeader(in); e != ok {
				return e
			}
		}
		if q.Set&wire.SetSize != 0 {
			if in.IsDir() {
				return eISDIR
			}
			if !in.IsReg() {
				return eINVAL
			}
			if q.Attr.Size > wire.MaxFileBytes {
				return eFBIG
			}
		}
		if q.Set&(wire.SetMode|wire.SetUID|wire.SetGID|wire.SetKillSuid|wire.SetKillSgid|wire.SetBtime) != 0 {
			q.Locks.X(&in.Lock[cache.LockAuth])
		}
		if q.Set&(wire.SetSize|wire.SetAtime|wire.SetMtime|wire.SetAtimeNow|wire.SetMtimeNow|wire.SetSparse) != 0 {
			q.Locks.X(&in.Lock[cache.LockFile])
		}
		if in.IsDir() && q.Set&(wire.SetMtime|wire.SetMtimeNow) != 0 {
			q.Locks.X(r.replicas.FragStats.Lock(in))
		}
		if q.Set&wire.SetMode != 0 {
			q.Locks.X(&in.Lock[cache.LockXattr]) // the ACL's mask is in the mode
		}
		return ok
	},
	apply: func(r *Rank, q *request.Request) errno.Code {
		in := q.In
		v := &in.Rec
		q.DependOn(&in.Stamp)
		if in.IsDir() && q.Set&(wire.SetMtime|wire.SetMtimeNow) != 0 {
			q.DependOn(&in.ContentsStamp)
		}
		if !flagsOf(q, in).AllowsSetattr(q.Set) {
			return ePERM
		}
		if disowned(q, in) {
			return eAGAIN
		}
		mode := v.Mode
		cutting := false
		if q.Set&(wire.SetUID|wire.SetGID) != 0 {
			if q.Set&wire.SetUID != 0 {
				v.UID = q.Attr.UID
			}
			if q.Set&wire.SetGID != 0 {
				v.GID = q.Attr.GID
			}
			if !in.IsDir() && q.Set&wire.SetMode == 0 {
				mode = killSuid(mode)
			}
		}
		if q.Set&wire.SetMode != 0 {
			mode = mode&record.ModeType | q.Attr.Mode&record.ModePerm
		}
		if q.Set&wire.SetKillSuid != 0 && !in.IsDir() {
			mode = killSuid(mode)
		}
		if q.Set&wire.SetKillSgid != 0 && !in.IsDir() {
			mode &^= record.ModeSGID
		}
		v.Mode = mode
		if q.Set&wire.SetMode != 0 {
			v.Xattrs = chmodACL(v.Xattrs, mode)
		}
		if q.Set&wire.SetSize != 0 {
			cutting = r.setSize(in, q.Attr.Size)
			r.setMtime(in, r.env.Wall)
		}
		if q.Set&wire.SetSparse != 0 {
			v.Sparse = true
		}
		switch {
		case q.Set&wire.SetAtimeNow != 0:
			v.SetAtime(r.env.Wall)
		case q.Set&wire.SetAtime != 0:
			v.SetAtime(q.Attr.Atime)
		}
		switch {
		case q.Set&wire.SetMtimeNow != 0:
			r.setMtime(in, r.env.Wall)
		case q.Set&wire.SetMtime != 0:
			r.setMtime(in, q.Attr.Mtime)
		}
		v.Ctime = wire.MaxTime(v.Ctime, r.env.Wall)
		if q.Set&wire.SetCtime != 0 {
			v.Ctime = wire.MaxTime(v.Ctime, q.Attr.Ctime)
		}
		ent := r.updates.Begin()
		ent.AddInode(in)
		if in.IsDir() {
			ent.AddHeader(in.Dir())
		}
		q.Commit(ent, in.Ino())
		if q.Set&wire.SetSize != 0 {
			r.caps.Truncated(in)
		}
		if e := r.tellParts(q, in, q.Set&(wire.SetMtime|wire.SetMtimeNow) != 0); e != ok {
			return e
		}
		q.Reply(&wire.Reply{Tid: q.Tid, Target: q.Stat(in)})
		if cutting {
			r.beginCut(in, q)
			return resting
		}
		return ok
	},
}

// setSize changes the size under ifile x and reports whether objects must be cut: nobody
// holds w or b, so what was written is below the ranges that were given.
func (r *Rank) setSize(in *cache.Inode, size uint64) (cutting bool) {
	v := &in.Rec
	if size > v.Size {
		v.Sparse = true
	}
	data := r.extent(in)
	cutting = data > size // a file that never had data has nothing to cut
	if cutting {
		v.CutFrom = data
	}
	if size != v.Size || cutting {
		v.TruncSeq++
	}
	old := v.Size
	v.Size = size
	r.stats.Resized(in, old)
	v.Ranges = nil // given again, below twice the new size, with the next w
	return cutting
}

func (r *Rank) setMtime(in *cache.Inode, t wire.Time) {
	if in.IsDir() {
		in.Dir().Header.Mtime = t
		return
	}
	in.Rec.Mtime = t
	in.Rec.TimeSeq++
}

// killSuid clears setuid, and setgid of what its group may execute (without that it means
// mandatory locking and stays).
func killSuid(mode uint32) uint32 {
	mode &^= record.ModeSUID
	if mode&0o010 != 0 {
		mode &^= record.ModeSGID
	}
	return mode
}
