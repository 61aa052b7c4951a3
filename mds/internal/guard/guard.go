// Package guard applies the policies of restricted keys, which package confine defines: to requests,
// to cap updates, and to what a client claims after a failover or a migration.
package guard

import (
	"cmp"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/errno"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/wire"
)

// Guard checks the sessions of one rank.
type Guard struct {
	*request.Pipeline
	Ancestors *replica.Ancestors
	Peers     *output.Peers

	inUse bool // a key with a path has had a session here
	search
}

// Identify gives s the policy of its key. The journal need not store it: only that key can reach
// the session (wire.Identity.Bind).
func (g *Guard) Identify(s *sessions.Session, id *wire.Identity) {
	if s != nil && s.Key == nil {
		s.Key = id
	}
	if s != nil && s.Policy == nil && id.Restricted() {
		s.Policy = confine.For(id)
		g.inUse = g.inUse || s.Policy.HasPath()
	}
}

// Plan runs the plan of q between the checks of its key. They are repeated after every wait, until
// q becomes a transaction of several ranks.
func (g *Guard) Plan(q *request.Request) errno.Code {
	if e := g.authorise(q, q.Session.Policy); e != errno.OK {
		return e
	}
	if e := q.Handler.Plan(q); e != errno.OK || q.Authorised {
		return e
	}
	return cmp.Or(authoriseEntry(q, q.Dn, q.In), authoriseEntry(q, q.Dn2, q.In2))
}

func (g *Guard) authorise(q *request.Request, policy *confine.Policy) errno.Code {
	v := policy.Screen(q.Request)
	if v != errno.OK || confine.Exempt(q.Request) {
		return v
	}
	if q.Op.OnSnapshots() {
		return g.authoriseSnapshots(q, policy)
	}
	if _, e := q.Inode(q.Ino); e != errno.OK {
		return e
	}
	in, e := g.namedInode(q, 0, q.Ino)
	if e != errno.OK {
		return e
	}
	q.UnpinLast()
	if v, q.Masked = policy.Check(q.Request, in); q.Masked {
		q.Mask = 0 // it recalls nobody's caps
	}
	if v == errno.OK && q.Op == wire.OpClone && !q.Session.Key.MaySnapshot() {
		return errno.EPERM // its hold would keep a deleted snapshot
	}
	if v == errno.OK && policy.BarsChown(q.Request, in, q.Session.Features) {
		return errno.EPERM
	}
	second, has := confine.Second(q.Request)
	if v != errno.OK || !has {
		return v
	}
	if in, e = g.namedInode(q, 1, second); e != errno.OK {
		return e
	}
	return policy.CheckSecond(q.Request, in)
}

// authoriseSnapshots checks their roots, on whichever ranks those are. The shell checks a read's ticket.
func (g *Guard) authoriseSnapshots(q *request.Request, policy *confine.Policy) errno.Code {
	switch own := policy.Snapshot(); {
	case q.Snap == nil || q.Snap.Dir == 0:
		return errno.EACCES
	case own.ID != 0:
		return policy.CheckOwnSnapshot(q.Request, g.Caps.Cover.Table.Get(own.ID))
	case q.Op == wire.OpSnapRead:
		return errno.OK
	}
	roots := q.Snap.Roots()
	if roots == nil {
		return errno.EINVAL
	}
	for slot, root := range roots {
		dir, e := g.namedInode(q, slot, root)
		if e == errno.OK {
			e = policy.CheckSnapshots(q.Request, dir)
		}
		if e != errno.OK {
			return e
		}
	}
	if q.Op.ChangesSnapshots() && !q.Session.Key.MaySnapshot() {
		return errno.EPERM
	}
	return errno.OK
}

func authoriseEntry(q *request.Request, dn *cache.Dentry, in *cache.Inode) errno.Code {
	if dn == nil || in == nil {
		return errno.OK
	}
	return q.Session.Policy.CheckEntry(q.Request, facts(dn.Parent(), confine.Unknown), facts(in, confine.Unknown))
}

// named has the inodes that a request names, if the cache did not tell where they lie.
type named struct {
	found   map[int]*confine.Inode // by slot
	finding bool
}

// namedInode describes one of the inodes of q, which waits if the cache does not tell.
func (g *Guard) namedInode(q *request.Request, slot int, ino wire.Ino) (confine.Inode, errno.Code) {
	scope, in := q.Session.Policy.Scope, g.Cache.Inode(ino)
	cached := in != nil && !in.IsStub()
	if cached {
		if at := g.position(q.Session, in); at != confine.Unknown {
			return facts(in, at), errno.OK
		}
	}
	switch n, ref := request.State[named](q), q.Ref(); {
	case n.found[slot] != nil && cached:
		return facts(in, n.found[slot].Position), errno.OK
	case n.found[slot] != nil:
		return *n.found[slot], errno.OK
	case !n.finding:
		n.finding = true
		if n.found == nil {
			n.found = map[int]*confine.Inode{}
		}
		g.find(scope, ino, ref.Alive, func(in confine.Inode) {
			n.found[slot], n.finding = &in, false
			if ref.Alive() {
				q.Wake()
			}
		})
	}
	return confine.Inode{}, q.Park(request.WaitAncestors)
}

func (g *Guard) position(s *sessions.Session, in *cache.Inode) confine.Position {
	at, _ := g.cached(s.Policy.Scope, in)
	return at
}

// Inside reports whether the cache shows in to lie within the path of s.
func (g *Guard) Inside(s *sessions.Session, in *cache.Inode) bool {
	return !s.Policy.HasPath() || s.Policy.Scope.Contains(g.position(s, in))
}

// Outside reports whether it shows in to lie outside.
func (g *Guard) Outside(s *sessions.Session, in *cache.Inode) bool {
	return !g.Inside(s, in) && g.position(s, in) != confine.Unknown
}

// PermittedCaps removes from want what s may not acquire on in. If only other ranks know the
// position, a cap shows that it was checked before.
func (g *Guard) PermittedCaps(s *sessions.Session, in *cache.Inode, want caps.Bits) caps.Bits {
	if s.Policy == nil || want == 0 {
		return want
	}
	switch at := g.position(s, in); {
	case !s.Policy.Scope.Contains(at) && (at != confine.Unknown || in.Caps.Get(s.ID()) == nil):
		return 0
	case !s.Policy.MayWrite(facts(in, at)):
		return want &^ confine.WriteCaps
	}
	return want
}

// MayWrite reports whether s may write to in, wherever that lies.
func (g *Guard) MayWrite(s *sessions.Session, in *cache.Inode) bool {
	return s.Policy == nil || s.Policy.MayWrite(facts(in, confine.Unknown))
}

// MayReplayFlush checks a flush that no cap covers. A write range proves that s had one.
func (g *Guard) MayReplayFlush(s *sessions.Session, in *cache.Inode) bool {
	return s.Policy == nil || in.IsReg() && (issuer.RangeEnd(in, s) != 0 || g.PermittedCaps(s, in, caps.FileWr) != 0)
}

// WithinScope wraps the callback of a search for an inode on which s claims a cap or a lock. An
// inode outside its path is reported as missing.
func (g *Guard) WithinScope(s *sessions.Session, done func(subtree.Place)) func(subtree.Place) {
	return func(p subtree.Place) {
		if p.Inode == nil || !s.Policy.HasPath() {
			done(p)
			return
		}
		p.Inode.Pin()
		wanted := func() bool { return s.State() != sessions.Dead }
		g.find(s.Policy.Scope, p.Inode.Ino(), wanted, func(in confine.Inode) {
			if s.Policy.Scope.Contains(in.Position) {
				done(p)
			} else {
				done(subtree.Place{Rank: wire.NoRank})
			}
			g.Cache.Unpin(p.Inode)
		})
	}
}
