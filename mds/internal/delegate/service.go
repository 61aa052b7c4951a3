// Package delegate lets a client that alone uses a directory change it without waiting for the rank.
// It grants delegations with inode numbers, and applies the asynchronous requests made under them.
// docs/internals/caps.md has the rules D1 to D4.
package delegate

import (
	"slices"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/layout"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/wire"
)

// Service is the request.Op of OpDelegate, and runs asynchronous requests.
type Service struct {
	Requests *request.Pipeline
	Tree     *namespace.Tree
	Layouts  *layout.Policy
	Shared   func(d *cache.Dir, client uint64) bool // the function Shared, unless a bug is seeded
	Off      bool                                   // nothing is delegated

	// BeforeFilling parks a request if its directory is new, and goes to another rank first.
	BeforeFilling func(q *request.Request, dir *cache.Inode) errno.Code

	backlogs []*backlog
}

// Plan implements request.Op. It takes no locks: a delegation is granted at once or refused.
func (s *Service) Plan(q *request.Request) (e errno.Code) {
	if s.Off || q.Session.Policy.BarsDelegations(q.Session.Features) {
		return errno.ENOSYS
	}
	if q.In, e = q.Dir(q.Ino); e != errno.OK {
		return e
	}
	if !q.Session.Policy.MayDelegate(ownership(q.In)) {
		return errno.EBUSY
	}
	if e := s.BeforeFilling(q, q.In); e != errno.OK {
		return e
	}
	if reserved := s.Tree.Inos.Refill(); q.Max > 0 && s.Tree.Inos.Available() == 0 && !s.Tree.Inos.Exhausted() {
		s.Tree.Log.WhenDurable(reserved, q.Waker())
		return q.Park(request.WaitNumbers)
	}
	return q.FetchHeader(q.In)
}

// Apply implements request.Op.
func (s *Service) Apply(q *request.Request) errno.Code {
	p, dir := s.Requests, q.In
	l, known := s.Layouts.Inherited(dir)
	switch held := issuer.Delegate(dir) != nil; {
	case !known || s.strained(q) || p.Sessions.Quiet() || p.Subtrees.Affects(dir):
		return errno.EBUSY
	case !held && !s.alone(q, dir):
		s.vacate(dir, q.Session)
		return errno.EBUSY
	case !held && !hasFs(q.Session, dir):
		return errno.EAGAIN // a getattr brings it, and would now disturb nobody
	case !p.Caps.Delegations.Grant(dir, q.Session):
		return errno.EBUSY
	}
	m := &wire.Delegation{Layout: l}
	if n := min(int(min(q.Max, wire.MaxDelegatedInos)), s.Tree.Inos.Available()); n > 0 {
		m.FirstIno, m.Inos = s.Tree.Inos.TakeRange(n), uint32(n)
		q.Session.Inos = sessions.InoRange{Next: m.FirstIno, End: m.FirstIno + wire.Ino(n)}
	}
	return q.Reply(&wire.Reply{Target: q.Stat(dir), Delegation: m, InlineMax: s.Layouts.InlineMax(l, p.Log.Limits().SpaceLow)})
}

// RecallUnsure recalls the delegations below another rank's directory that is about to change, and
// then runs done.
func (s *Service) RecallUnsure(done func()) {
	all := &s.Requests.Caps.Delegations
	unsure := slices.DeleteFunc(all.All(), func(dir *cache.Inode) bool {
		_, known := s.Layouts.Inherited(dir)
		return known
	})
	if len(unsure) == 0 {
		done()
	} else {
		all.Recall(unsure, done)
	}
}

// strained reports whether updates must wait or fail, which asynchronous ones cannot (D4).
func (s *Service) strained(q *request.Request) bool {
	return s.Tree.Full() || s.Requests.Cache.Crowded() || s.Requests.Throttles(q)
}

// alone reports whether only the client of q caches or uses anything that a delegation covers (D1).
func (s *Service) alone(q *request.Request, dir *cache.Inode) bool {
	if dir.Caps.Len() != 1 || dir.IsStray() || dir.Rec.Flags() != 0 || s.Tree.Replicas.FragStats.Distributed(dir) {
		return false
	}
	for _, client := range s.Requests.Sessions.All() { // it would only recall the delegation
		if slices.ContainsFunc(client.Parked, func(p sessions.Request) bool { return p != q && names(p, dir) }) {
			return false
		}
	}
	return !s.Requests.Prepared(dir) && !s.Shared(dir.Dir(), q.Session.ID())
}

func ownership(in *cache.Inode) wire.Ownership {
	return wire.Ownership{UID: in.Rec.UID, GID: in.Rec.GID}
}

func hasFs(client *sessions.Session, dir *cache.Inode) bool {
	rec := dir.Caps.Get(client.ID())
	return rec != nil && rec.Pending.Has(caps.FileShared)
}

func names(parked sessions.Request, dir *cache.Inode) bool {
	q, ok := parked.(*request.Request)
	return ok && (q.Ino == dir.Ino() || q.NewDir == dir.Ino())
}

// Shared reports whether another client or a request uses an entry of d or of its fragments.
func Shared(d *cache.Dir, client uint64) bool {
	for _, dn := range d.All {
		if dn.Pins() > 0 || slices.ContainsFunc(dn.Leases(), func(l *cache.Lease) bool { return l.Holder.ID() != client }) {
			return true
		}
		switch in := dn.Inode(); {
		case in == nil:
		case dn.IsFrag():
			if in.Dir() != nil && Shared(in.Dir(), client) {
				return true
			}
		case in.Primary() != dn:
		case in.Pins() > 0 || slices.ContainsFunc(in.Caps.All(), func(c *caps.Record) bool { return c.Client != client }):
			return true
		}
	}
	return false
}
