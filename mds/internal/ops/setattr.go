package ops

import (
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// setattr changes mode and owner under iauth, and size and times under ifile.
type setattr struct{ *Server }

func setsMtime(q *request.Request) bool {
	return q.Op == wire.OpSetattr && q.Set&(wire.SetMtime|wire.SetMtimeNow) != 0
}

// mustMoveInline reports whether a truncation keeps some of the data that is in the inode.
func mustMoveInline(q *request.Request) bool { return q.In.Rec.Inline() != nil && q.Attr.Size > 0 }

// cutNeedsRoom reports whether a truncation would take space on a full cluster. It does if a snapshot
// must keep the end of an erasure-coded object: that copy is replicated, and no shard is freed.
func (s setattr) cutNeedsRoom(q *request.Request) bool {
	in, size := q.In, q.Attr.Size
	if !s.Full() || q.Acknowledged() || size == 0 || size >= in.Rec.Size || s.Env.OSDMap == nil {
		return false
	}
	return s.Env.OSDMap.Pools[in.Rec.Layout().Pool].Coding.Used() && s.Caps.Cover.Keep(in) != nil
}

func (s setattr) Plan(q *request.Request) errno.Code {
	switch e := planInode(q); {
	case e != errno.OK:
		return e
	case q.Set&wire.SetSize == 0:
	case q.In.IsDir():
		return errno.EISDIR
	case !q.In.IsReg():
		return errno.EINVAL
	case q.Attr.Size > wire.MaxFileBytes:
		return errno.EFBIG
	case s.cutNeedsRoom(q):
		return errno.ENOSPC
	case mustMoveInline(q), s.Caps.Moving(q.In):
		s.Caps.MoveInline(q.In, q.Waker())
		return q.Park(request.WaitInline)
	default:
		q.HoldVersion(q.In, locker.Wr)
	}
	if q.Set&(wire.SetMode|wire.SetUID|wire.SetGID|wire.SetKillSuid|wire.SetKillSgid|wire.SetBtime) != 0 {
		q.Locks.X(&q.In.Lock[cache.LockAuth])
	}
	if q.Set&(wire.SetSize|wire.SetAtime|wire.SetAtimeNow|wire.SetSparse) != 0 || setsMtime(q) {
		q.Locks.X(&q.In.Lock[cache.LockFile])
	}
	if q.In.IsDir() && setsMtime(q) {
		q.Locks.X(s.Replicas.FragStats.Lock(q.In))
		q.DependOn(&q.In.ContentsStamp)
	}
	if q.Set&wire.SetMode != 0 {
		q.Locks.X(&q.In.Lock[cache.LockXattr]) // the mode has the ACL's mask
	}
	return errno.OK
}

func (s setattr) Apply(q *request.Request) errno.Code {
	in := q.In
	q.DependOn(&in.Stamp)
	switch {
	case !flagsOf(q, in).AllowsSetattr(q.Set):
		return errno.EPERM
	case notOwner(q):
		return errno.EAGAIN
	}
	s.Stats.Reassign(in, func() { setOwnerAndMode(q, &in.Rec) })
	oldSize := in.Rec.Size
	shrinks := q.Set&wire.SetSize != 0 && s.setSize(in, q.Attr.Size)
	in.Rec.Sparse = in.Rec.Sparse || q.Set&wire.SetSparse != 0
	s.setTimes(q, in)
	ent := s.Updates.Begin()
	ent.Shortens = in.Rec.Size < oldSize
	s.commitAttrs(q, ent)
	if q.Set&wire.SetSize != 0 {
		s.Caps.Truncated(in)
	}
	if e := s.ReplyAttrs(q); !shrinks {
		return e
	}
	return s.truncate(q)
}

func setOwnerAndMode(q *request.Request, rec *record.Inode) {
	rec.Mode, rec.UID, rec.GID = q.OwnerAndMode(rec.Mode, rec.UID, rec.GID)
	if q.Set&wire.SetMode != 0 {
		rec.Xattrs = xattr.Chmod(rec.Mode, rec.Xattrs)
	}
}

// setSize reports whether data lies past the new size. Nobody holds Fw or Fb under the xlock.
func (s setattr) setSize(in *cache.Inode, size uint64) (shrinks bool) {
	rec, old, extent := &in.Rec, in.Rec.Size, s.Strays.Extent(in)
	if rec.Inline() != nil {
		rec.SetInline(nil)
	}
	if size == 0 && rec.Guessed() {
		rec.AcceptGuess()
	}
	if shrinks = extent > size; shrinks {
		rec.CutFrom = extent
	}
	if size != old || shrinks {
		rec.TruncSeq++
	}
	rec.Size, rec.Sparse = size, rec.Sparse || size > old
	rec.SetOrigins(rec.Snapshots().Origins, size)
	rec.Ranges = nil // they are granted again with the next Fw
	s.Stats.Resized(in, old)
	setMtime(in, s.Env.Wall)
	return shrinks
}

func (s setattr) setTimes(q *request.Request, in *cache.Inode) {
	if q.Set&wire.SetAtimeNow != 0 {
		in.Rec.SetAtime(s.Env.Wall)
	} else if q.Set&wire.SetAtime != 0 {
		in.Rec.SetAtime(q.Attr.Atime)
	}
	if q.Set&wire.SetMtimeNow != 0 {
		setMtime(in, s.Env.Wall)
	} else if q.Set&wire.SetMtime != 0 {
		setMtime(in, q.Attr.Mtime)
	}
	if q.Set&wire.SetCtime != 0 {
		in.Rec.Ctime = wire.MaxTime(in.Rec.Ctime, q.Attr.Ctime)
	}
}

func setMtime(in *cache.Inode, t wire.Time) {
	if in.IsDir() {
		in.Dir().Header.Mtime = t
		return
	}
	in.Rec.Mtime = t
	in.Rec.TimeSeq++
}
