package mover

import (
	"math"
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/must"
	"github.com/capstan-fs/capstan/internal/base/poolmove"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/wire"
)

const (
	// endWaitNs is how long End waits for the removal before it answers EINPROGRESS.
	endWaitNs   = 500e6
	waitRemoval = "the file's objects in another pool are being removed"
)

// step is the state of a client's request.
type step struct {
	poolmove.Request
	waitUntil int64
}

// Plan implements request.Op. It refuses a file in use before it takes a lock, which would disturb the user.
func (m *Mover) Plan(q *request.Request) (e errno.Code) {
	s := request.State[step](q)
	if wire.Unmarshal(q.Xval, &s.Request) != nil || s.Step < poolmove.Check || s.Step > poolmove.End {
		return errno.EINVAL
	}
	if q.In, e = q.Inode(q.Ino); e != errno.OK {
		return e
	}
	q.DependOn(&q.In.Stamp)
	switch {
	case !q.In.IsReg():
		return errno.EINVAL
	case s.Owner != q.Session.Instance: // the client was evicted, and has sent its request again
		return errno.ESTALE
	case s.Step == poolmove.End:
		return errno.OK
	}
	if e := m.check(q, &s.Request); e != errno.OK {
		return e
	}
	if s.Step == poolmove.Begin || s.Step == poolmove.Switch {
		q.Locks.X(&q.In.Lock[cache.LockFile]) // ends dormant caps and those of silent clients
	}
	return errno.OK
}

// Apply implements request.Op. A step that has waited for its lock was planned and checked again.
func (m *Mover) Apply(q *request.Request) errno.Code {
	s := request.State[step](q)
	switch s.Step {
	case poolmove.Begin:
		return m.begin(q, &s.Request)
	case poolmove.Switch:
		q.In.Rec.SwitchPool(s.Pool)
		m.counts.Moved++
		m.submit(q.In)
		m.Caps.Announce(q.In)
		m.settle(q.In)
		return reply(q, nil)
	case poolmove.End:
		return m.end(q, s)
	}
	return reply(q, m.grant(q.In))
}

// owns reports whether the file is being copied by the move that r belongs to.
func owns(r *poolmove.Request, in *cache.Inode) bool {
	move, _ := in.Rec.Move()
	return move.Copying && move.Owner == r.Owner && move.ID == r.ID && move.Pool == r.Pool
}

// check applies the conditions of all steps but End (PM2).
func (m *Mover) check(q *request.Request, r *poolmove.Request) errno.Code {
	in := q.In
	move, moving := in.Rec.Move()
	starts := r.Step == poolmove.Check || r.Step == poolmove.Begin
	switch own := owns(r, in); {
	case starts && own: // a refusal would tell the client that there is nothing to end
		return errno.OK
	case starts && moving:
		return m.awaitOther(in, move)
	case in.Rec.Layout().Pool == r.Pool:
		return errno.EEXIST
	case !starts && !own:
		return errno.ESTALE
	case in.IsStray(), own && move.Change != in.Rec.Change:
		return errno.ECANCELED
	case !m.Layouts.IsDataPool(r.Pool):
		return errno.EXDEV
	case in.Rec.Guessed(), own && m.lostSince(move.Epoch, r.Pool, in.Rec.Layout().Pool):
		return errno.EIO
	case r.Step == poolmove.Renew:
		return errno.OK
	}
	return m.checkUnused(q, &wire.Unused{Ino: in.Ino(), Since: r.Since})
}

// awaitOther answers a client that finds an earlier move.
func (m *Mover) awaitOther(in *cache.Inode, move record.Move) errno.Code {
	if move.Copying && m.Sessions.Get(move.Owner.Nonce).Reachable() {
		return errno.EBUSY
	}
	m.Watch(in)
	return errno.EINPROGRESS
}

// lostSince reports whether one of the pools has lost a PG since an epoch. Objects may have vanished then.
func (m *Mover) lostSince(epoch wire.Epoch, pools ...uint32) bool {
	return m.Env.OSDMap != nil && slices.ContainsFunc(m.Env.OSDMap.Losses, func(l clustermap.Loss) bool {
		return slices.Contains(pools, l.PG.Pool) && (l.Closed || l.Epoch > epoch)
	})
}

// checkUnused asks the clients that only cache the file to release it. One that cannot be asked loses its
// caps to the lock, unless it may have the file open.
func (m *Mover) checkUnused(q *request.Request, u *wire.Unused) errno.Code {
	in := q.In
	if !u.Holds(new(in.Attr())) {
		return errno.ECANCELED
	}
	busy := in.Busy() || m.Caps.Moving(in)
	for _, rec := range in.Caps.All() {
		holder := m.Sessions.Get(rec.Client)
		switch {
		case rec.Client == q.Session.ID() && rec.Wanted&caps.FileMask == 0:
		case holder.Reachable():
			m.Sessions.Send(holder, 0, 0, &wire.Recall{Max: math.MaxUint32, Unused: u})
			busy = true
		case rec.Wanted&caps.FileMask != 0 || rec.Issued&caps.AnyWrite != 0 || rec.Mapped:
			busy = true
		}
	}
	switch {
	case m.Sessions.Absences.Claims(in):
		return errno.ENOLCK
	case busy:
		return errno.EBUSY
	case m.Arrivals.Has(in, m.Env.Now):
		return errno.EINPROGRESS
	}
	return errno.OK
}

// begin journals the target before the client may write there (PM1).
func (m *Mover) begin(q *request.Request, r *poolmove.Request) errno.Code {
	in := q.In
	if !owns(r, in) {
		// From here on, every write needs a new range, and that raises the change counter.
		m.Caps.EndRanges(in)
		if len(in.Rec.Ranges) > 0 {
			return errno.EBUSY
		}
		move := record.Move{Pool: r.Pool, End: in.Rec.Size, Owner: r.Owner, Copying: true, ID: r.ID, Change: in.Rec.Change}
		if m.Env.OSDMap != nil {
			move.Epoch = m.Env.OSDMap.Epoch
		}
		in.Rec.SetMove(move)
		m.submit(in)
		m.Watch(in)
	}
	return reply(q, m.grant(in))
}

func (m *Mover) grant(in *cache.Inode) []byte {
	v := &in.Rec
	g := poolmove.Grant{Layout: v.Layout(), Size: v.Size, Origins: v.Snapshots().Origins, Inline: v.Inline(),
		Keep: m.Caps.Cover.Keep(in), Barrier: m.Barrier(), HadLoss: m.lostSince(0, v.Layout().Pool)}
	encoded, err := wire.Append(nil, &g)
	must.NoErr(err, "encode the grant for %v", in)
	return encoded
}

// end waits until one copy is left. An owner sends it only when none of its writes is in flight.
func (m *Mover) end(q *request.Request, s *step) errno.Code {
	in := q.In
	if move, _ := in.Rec.Move(); owns(&s.Request, in) {
		in.Rec.SetMove(record.Move{Pool: move.Pool, End: move.End})
		m.counts.GivenUp++
		m.submit(in)
		m.settle(in)
	}
	if move, moving := in.Rec.Move(); !moving || move.Copying { // that is a later move
		return reply(q, nil)
	}
	if s.waitUntil == 0 {
		s.waitUntil = m.Env.Now + endWaitNs
		m.Watch(in)
		m.files[in.Ino()].waiters = append(m.files[in.Ino()].waiters, q.Waker())
	}
	if m.Env.Now >= s.waitUntil {
		return errno.EINPROGRESS
	}
	return q.ParkUntil(s.waitUntil, waitRemoval)
}

// reply waits until the file's record is durable.
func reply(q *request.Request, value []byte) errno.Code {
	q.Stamp = max(q.Stamp, q.In.Stamp.Pos())
	return q.ReplySafe(&wire.Reply{Value: value})
}
