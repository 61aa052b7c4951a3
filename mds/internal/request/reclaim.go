package request

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Reclaims reports whether the request finishes the work of its client's evicted session (K3).
func (q *Request) Reclaims() bool { return q.Flags&wire.ReqReclaim != 0 }

// Fence returns the epoch in which that session was fenced. It is 0 for other requests.
func (q *Request) Fence() wire.Epoch {
	if !q.Reclaims() {
		return 0
	}
	return q.p.Sessions.Absences.FenceOf(q.Session)
}

// Contested reports whether another client has changed in since a fence, or may be doing so. in may be nil.
func Contested(in *cache.Inode, client uint64, fence wire.Epoch) bool {
	writes := func(rec *caps.Record) bool { return rec.Client != client && rec.Issued&caps.AnyWrite != 0 }
	return in != nil && (in.Rec.ChangedSince(fence) || in.IsReg() && slices.ContainsFunc(in.Caps.Sample(), writes))
}

// checkClaims runs with the locks held. It refuses to reclaim what another client has changed or locked
// since the eviction.
func (q *Request) checkClaims() errno.Code {
	if !q.Reclaims() {
		return errno.OK
	}
	for _, in := range [...]*cache.Inode{q.In, q.In2} {
		if in != nil && in.Lock[cache.LockFile].Recovering() { // another writer may have died there
			q.p.Caps.AwaitOpen(in, q.Session, 0, q.Waker())
			return q.ParkLocked(WaitSize)
		}
	}
	if !q.mayReclaim() {
		return errno.ESTALE
	}
	return errno.OK
}

func (q *Request) mayReclaim() bool {
	fence, s, absences := q.Fence(), q.Session, &q.p.Sessions.Absences
	contested := func(ino wire.Ino) bool { return Contested(q.p.Cache.Inode(ino), s.ID(), fence) }
	switch {
	case fence == 0:
		return false
	case q.Op == wire.OpSetlk:
		return !q.In.Rec.ChangedSince(fence) && absences.MayRelock(s, q.In, q.Lock)
	case !absences.MayRestore(s, q.Request, contested):
		return false
	case q.Op == wire.OpOpen: // it waits until other writers have flushed, and is then checked again
		return !q.In.Rec.ChangedSince(fence)
	}
	return !Contested(q.In, s.ID(), fence) && !Contested(q.In2, s.ID(), fence)
}

// missedSnapshot names the newest snapshot that was taken without what the request reclaims, or is "".
func (q *Request) missedSnapshot() string {
	if fence := q.Fence(); fence != 0 && q.Op != wire.OpSetlk {
		return q.p.Caps.Cover.TakenSince(q.p.Cache.Inode(q.Ino), fence)
	}
	return ""
}

// numberCheck is the search for an inode that has the number of a reclaimed create.
type numberCheck struct{ begun, ended, unused bool }

// ReclaimIno returns the number of a create that the evicted session had seen succeed. No stored inode
// has it. The caller checks the cached ones.
func (q *Request) ReclaimIno() (wire.Ino, errno.Code) {
	a := q.p.Sessions.Absences.InheritedBy(q.Session)
	if a == nil || !slices.ContainsFunc(a.Inos, func(r sessions.InoRange) bool { return r.Has(q.GivenIno) }) {
		return 0, errno.ESTALE
	}
	check := State[numberCheck](q)
	if !check.begun {
		check.begun = true
		wake := q.Waker()
		q.p.Indexed(q.GivenIno, func(found bool) {
			check.ended = true
			check.unused = !found
			wake()
		})
	}
	if !check.ended {
		return 0, q.ParkLocked(WaitNumbers)
	}
	if !check.unused {
		return 0, errno.ESTALE
	}
	return q.GivenIno, errno.OK
}
