package snapadmin

import (
	"github.com/capstan-fs/capstan/internal/base/agenda"
	"github.com/capstan-fs/capstan/wire"
)

// leases let clients trust the name of a snapshot, or the times of a .snap, for a moment. Nothing recalls
// them: a change waits until they have ended.
type leases[K comparable] struct {
	byID map[K]*lease
	ends agenda.Agenda[K]
	// inherited is when those of the rank's last holder have ended.
	inherited int64
}

type lease struct {
	session     uint64 // of the last grant
	until       int64  // of all grants
	othersUntil int64  // of all but the latest grants to session
	closed      bool   // a deletion waits
}

// leaseNs allows for a client's clock that is 2 % slower.
func leaseNs(ms uint32) int64 { return int64(ms) * 1_020_000 }

func (l *leases[K]) of(id K) *lease {
	if l.byID == nil {
		l.byID = map[K]*lease{}
	}
	if l.byID[id] == nil {
		l.byID[id] = &lease{}
	}
	return l.byID[id]
}

// grant returns the length of the lease, which may be 0.
func (l *leases[K]) grant(now int64, id K, session uint64, wantedMs uint32) uint32 {
	for l.ends.Next() <= now {
		_, old := l.ends.Take()
		if x := l.byID[old]; x != nil && !x.closed && x.until <= now {
			delete(l.byID, old)
		}
	}
	if wantedMs == 0 || l.closing(id) {
		return 0
	}
	x, ms := l.of(id), min(wantedMs, wire.MaxSnapLeaseMs)
	if x.session != session {
		x.session, x.othersUntil = session, x.until
	}
	x.until = max(x.until, now+leaseNs(ms))
	l.ends.Add(x.until, id)
	return ms
}

// close grants no more, and returns when a session may delete the snapshot. It ends its own lease itself.
func (l *leases[K]) close(id K, session uint64) int64 {
	l.of(id).closed = true
	return max(l.othersEnd(id, session), l.inherited)
}

// othersEnd returns when the leases have ended that other sessions have at present.
func (l *leases[K]) othersEnd(id K, session uint64) int64 {
	switch x := l.byID[id]; {
	case x == nil:
		return 0
	case x.session == session:
		return x.othersUntil
	default:
		return x.until
	}
}

// forget follows the deletion.
func (l *leases[K]) forget(id K) { delete(l.byID, id) }

// closing reports whether a deletion waits.
func (l *leases[K]) closing(id K) bool { return l.byID[id] != nil && l.byID[id].closed }
