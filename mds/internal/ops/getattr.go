package ops

import (
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

// getattr rdlocks the attributes that were asked for, which recalls them from clients that may be
// changing them. getxattrs also returns the values of the xattrs.
type getattr struct{ *Server }

func (s getattr) Plan(q *request.Request) errno.Code {
	if e := planInode(q); e != errno.OK {
		return e
	}
	in := q.In
	if q.Mask&wire.MaskAuth != 0 {
		q.Locks.Rd(&in.Lock[cache.LockAuth])
	}
	if q.Mask&wire.MaskLink != 0 {
		q.Locks.Rd(&in.Lock[cache.LockLink])
	}
	if q.Mask&wire.MaskXattr != 0 || q.Op == wire.OpGetxattrs {
		q.Locks.Rd(&in.Lock[cache.LockXattr])
	}
	// A directory's link count is a sum over its entries, which ifile covers.
	if q.Mask&wire.MaskFile != 0 || q.Mask&wire.MaskLink != 0 && in.IsDir() {
		q.Locks.NeedsData = !q.StatOnly
		q.Locks.Rd(&in.Lock[cache.LockFile])
		if in.IsDir() {
			return s.lockFragStats(q)
		}
	}
	return errno.OK
}

func (s getattr) Apply(q *request.Request) errno.Code {
	st := q.Stat(q.In)
	if q.Op == wire.OpGetxattrs && st != nil {
		st.HasXattrs, st.Xattrs = true, q.In.Rec.VisibleXattrs()
	}
	if q.StatOnly && q.Mask&wire.MaskFile != 0 && st != nil && !q.Masked {
		s.Caps.ShowBuffered(q.In, st)
	}
	hold := int64(q.HoldUs) * 1000
	rep := &wire.Reply{Target: st, Held: s.mayHold(q, st, hold)}
	if e := q.Reply(rep); !rep.Held {
		return e
	}
	q.In.File().NextHoldAt = s.Env.Now + (1+wire.StatHoldRest)*hold
	return q.KeepLocksUntil(s.Env.Now + hold)
}

// maxHolds bounds the requests that keep their locks after the reply.
const maxHolds = 256

// mayHold reports whether the request may keep its locks, so that a later stat can use its reply.
func (s getattr) mayHold(q *request.Request, st *wire.InodeStat, ns int64) bool {
	return ns > 0 && ns <= int64(wire.MaxStatHold) && q.In.IsReg() && q.Mask == wire.MaskAll && st != nil &&
		st.Valid == wire.MaskAll && q.In.Loner() != q.Session.ID() && len(s.Requests.Detached()) < maxHolds &&
		s.Env.Now >= q.In.EnsureFile().NextHoldAt
}
