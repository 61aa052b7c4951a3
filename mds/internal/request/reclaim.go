package request

import (
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Reclaims reports whether the request finishes the work of its client's evicted session (K3).
func (q *Request) Reclaims() bool { return q.Flags&wire.ReqReclaim != 0 }

// checkClaims runs with the locks held. It refuses to reclaim what another client has used since the
// eviction, and notes such uses.
func (q *Request) checkClaims() bool {
	t, s := q.p.Sessions, q.Session
	if q.Op.Mutates() || q.Op == wire.OpSetlk || q.Op == wire.OpGetlk {
		t.Use(s.ID(), q.In)
		t.Use(s.ID(), q.In2)
	}
	dir := q.Ino
	switch {
	case !q.Reclaims():
		return true
	case q.Op == wire.OpOpen:
		return t.MayReclaim(s, q.Ino, sessions.Data)
	case q.Op == wire.OpSetlk:
		return t.MayReclaim(s, q.Ino, sessions.Locks)
	case q.Op == wire.OpRename && !t.MayReclaim(s, q.NewDir, sessions.Entries):
		return false
	case !q.Op.ChangesEntries() && q.In != nil && q.In.Parent() != nil:
		dir = q.In.Parent().Ino()
	}
	return t.MayReclaim(s, dir, sessions.Entries) && !t.UsedByOthers(s, q.In) && !t.UsedByOthers(s, q.In2)
}

// ReclaimIno returns the number of a create that the evicted session had completed on its own.
func (q *Request) ReclaimIno() (wire.Ino, errno.Code) {
	l := q.Session.Reclaim
	if l == nil || !l.Inos.Has(q.GivenIno) {
		return 0, errno.ESTALE
	}
	l.Inos.Next = q.GivenIno + 1
	q.p.Sessions.Claim(l, q.GivenIno, sessions.Data|sessions.Locks|sessions.Entries)
	return q.GivenIno, errno.OK
}
