package mds

import (
	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// The points at which a rank applies the policy of a restricted key: requests, cap updates, and
// what a client claims after a failover or a migration.

// requestAccess is what the checks of one request have found.
type requestAccess struct {
	found    [2]*confine.Inode // the inodes that it names, if the cache did not tell
	finding  bool
	ancestor bool // its reply is about a directory above the key's path
}

// identify gives s the policy of its key. The journal need not store it: only that key can reach
// the session (wire.Identity.Bind).
func (r *Rank) identify(s *sessions.Session, id *wire.Identity) {
	if s != nil && s.Policy == nil && id.Restricted() {
		s.Policy = confine.For(id)
		r.scopes.inUse = r.scopes.inUse || s.Policy.HasPath()
	}
}

// plan runs the plan of q's operation between the checks of its key. They are repeated after every
// wait, until q becomes a transaction of several ranks.
func (r *Rank) plan(q *request.Request) errno.Code {
	policy := q.Session.Policy
	if policy == nil || ext(q).pact != nil {
		return q.Handler.Plan(q)
	}
	if e := r.authorise(q, policy); e != ok {
		return e
	}
	if e := q.Handler.Plan(q); e != ok || ext(q).pact != nil {
		return e
	}
	if e := authoriseEntry(q, q.Dn, q.In); e != ok {
		return e
	}
	return authoriseEntry(q, q.Dn2, q.In2)
}

func (r *Rank) authorise(q *request.Request, policy *confine.Policy) errno.Code {
	if v := policy.Screen(q.Request); v != confine.Allowed || confine.Exempt(q.Request) {
		return errno.Code(v)
	}
	if _, e := q.Inode(q.Ino); e != ok {
		return e
	}
	in, e := r.namedInode(q, 0, q.Ino)
	if e != ok {
		return e
	}
	q.UnpinLast()
	v, ancestor := policy.Check(q.Request, in)
	if q.Masked = ancestor; ancestor {
		q.Mask = 0 // it recalls nobody's caps
	}
	second, has := confine.Second(q.Request)
	if v != confine.Allowed || !has {
		return errno.Code(v)
	}
	if in, e = r.namedInode(q, 1, second); e != ok {
		return e
	}
	return errno.Code(policy.CheckSecond(q.Request, in))
}

func authoriseEntry(q *request.Request, dn *cache.Dentry, in *cache.Inode) errno.Code {
	if dn == nil || in == nil {
		return ok
	}
	return errno.Code(q.Session.Policy.CheckEntry(q.Request, accessFacts(dn.Parent(), confine.Unknown), accessFacts(in, confine.Unknown)))
}

// namedInode describes the first or second inode of q, which waits if the cache does not tell.
func (r *Rank) namedInode(q *request.Request, slot int, ino wire.Ino) (confine.Inode, errno.Code) {
	scope, found := q.Session.Policy.Scope, ext(q).access.found[slot]
	if in := r.cache.Inode(ino); in != nil && !in.IsStub() {
		if at, _ := r.scopes.cached(scope, in); at != confine.Unknown {
			return accessFacts(in, at), ok
		}
		if found != nil {
			return accessFacts(in, found.Position), ok
		}
	}
	if found != nil {
		return *found, ok
	}
	if !ext(q).access.finding {
		ext(q).access.finding = true
		id := q.ID()
		waits := func() bool { return q.Ref().Alive() && q.ID() == id }
		r.scopes.find(scope, ino, waits, func(in confine.Inode) {
			if waits() {
				ext(q).access.found[slot], ext(q).access.finding = &in, false
				q.Wake()
			}
		})
	}
	return confine.Inode{}, q.Park(request.WaitAncestors)
}

// inScope reports whether the cache shows in to lie within the path of s.
func (r *Rank) inScope(s *sessions.Session, in *cache.Inode) bool {
	if !s.Policy.HasPath() {
		return true
	}
	at, _ := r.scopes.cached(s.Policy.Scope, in)
	return s.Policy.Scope.Contains(at)
}

// leftScope reports whether the cache shows in to lie outside the path of s.
func (r *Rank) leftScope(s *sessions.Session, in *cache.Inode) bool {
	if !s.Policy.HasPath() {
		return false
	}
	at, _ := r.scopes.cached(s.Policy.Scope, in)
	return at != confine.Unknown && !s.Policy.Scope.Contains(at)
}

// permittedCaps removes from want what s may not acquire on in. If only other ranks know the
// position, a cap shows that it was checked before.
func (r *Rank) permittedCaps(s *sessions.Session, in *cache.Inode, want caps.Bits) caps.Bits {
	if s.Policy == nil || want == 0 {
		return want
	}
	at, _ := r.scopes.cached(s.Policy.Scope, in)
	switch {
	case !s.Policy.Scope.Contains(at) && (at != confine.Unknown || in.Caps.Get(s.ID()) == nil):
		return 0
	case !s.Policy.MayWrite(accessFacts(in, at)):
		return want &^ confine.WriteCaps
	}
	return want
}

// mayReplayFlush checks a flush that no cap covers. A write range proves that s had one.
func (r *Rank) mayReplayFlush(s *sessions.Session, in *cache.Inode) bool {
	return s.Policy == nil || in.IsReg() && (issuer.RangeEnd(in, s) != 0 || r.permittedCaps(s, in, caps.FileWr) != 0)
}

// withinScope wraps the callback of a search for an inode on which s claims a cap or a lock. An
// inode outside its path is reported as missing.
func (r *Rank) withinScope(s *sessions.Session, done func(subtree.Place)) func(subtree.Place) {
	if !s.Policy.HasPath() {
		return done
	}
	return func(p subtree.Place) {
		if p.Inode == nil {
			done(p)
			return
		}
		p.Inode.Pin()
		r.scopes.find(s.Policy.Scope, p.Inode.Ino(), func() bool { return s.State() != sessions.Dead }, func(in confine.Inode) {
			if s.Policy.Scope.Contains(in.Position) {
				done(p)
			} else {
				done(subtree.Place{Rank: wire.NoRank})
			}
			r.cache.Unpin(p.Inode)
		})
	}
}
