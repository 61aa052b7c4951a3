package guard

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/mds/internal/waits"
	"github.com/capstan-fs/capstan/wire"
)

// search finds where an inode lies relative to the path of a key. The cache and the replicas
// of ancestors usually tell. Otherwise it asks other ranks, which answer from their reconnect phase
// on, so ranks that recover together do not wait for each other.
type search struct {
	queries       confine.Queries
	retries       waits.List
	retry, expiry timer.Timer
	giveUp        int64        // when a recovering rank stops waiting for other ranks; 0: it has not waited
	names         []string     // scratch
	ancestors     subtree.Walk // the current one
	changing      bool         // the last walk met an inode of a prepared transaction
}

const (
	maxHops    = 1024
	retryNs    = 20e6
	recoveryNs = 10e9
	maxMisses  = 3 // the index may lag behind an inode that moves
)

// scopesXattr is a hidden xattr of an unlinked inode: the paths whose keys may still use it,
// separated by NUL. It is stored so that the rank's successor can check reconnecting clients.
const scopesXattr = record.HiddenXattrs + "unlinked.scopes"

func facts(in *cache.Inode, at confine.Position) confine.Inode {
	_, acl := in.Rec.Xattr(record.XattrACLAccess)
	return confine.Inode{Position: at, Mode: in.Rec.Mode, UID: in.Rec.UID, GID: in.Rec.GID, HasACL: acl}
}

// gap is the first ancestor of which this rank knows too little.
type gap struct {
	dir      wire.Ino
	names    []string // from the inode up to dir
	changing bool
}

// cached is the position of in as far as the cache tells. If that is Unknown, the gaps decide.
func (g *Guard) cached(scope confine.Scope, in *cache.Inode) (confine.Position, []gap) {
	if len(scope) == 0 {
		return scope.Below(), nil
	}
	g.changing, g.ancestors = g.Prepared(in), g.Subtrees.Walk()
	g.ancestors.Exact = len(scope) >= subtree.KeptLevels
	at, gaps := g.walkLinks(scope, in)
	if g.ancestors.Skipped && !scope.Contains(at) { // a transaction may be moving a skipped ancestor
		g.ancestors.Exact = true
		at, gaps = g.walkLinks(scope, in)
	}
	return unlessChanging(at, g.changing), gaps
}

// unlessChanging defers a refusal. Another rank may have acknowledged a link or a rename into the
// scope, of whose commit this rank has yet to hear.
func unlessChanging(at confine.Position, changing bool) confine.Position {
	if changing && at < confine.Root {
		return confine.Unknown
	}
	return at
}

// walkLinks places a file with several links in the scope if one of them lies there.
func (g *Guard) walkLinks(scope confine.Scope, in *cache.Inode) (confine.Position, []gap) {
	if len(in.Rec.Backs) == 0 || in.IsDir() || in.IsStray() {
		g.names = g.names[:0]
		return g.walk(scope, in.Ino(), nil)
	}
	var gaps []gap
	for link := range in.Rec.AllBacks() {
		var at confine.Position
		g.names = append(g.names[:0], link.Name)
		if at, gaps = g.walk(scope, link.Dir, gaps); scope.Contains(at) {
			return at, nil
		}
	}
	if len(gaps) > 0 {
		return confine.Unknown, gaps
	}
	return confine.Outside, nil
}

// walk adds the names from ino up to the root to g.names and matches them, or appends a gap.
func (g *Guard) walk(scope confine.Scope, ino wire.Ino, gaps []gap) (confine.Position, []gap) {
	// What is known of several ranks is of different moments and may form a cycle.
	for steps := g.Cache.Len() + g.Ancestors.Len(); ino != wire.RootIno; steps-- {
		in := g.ancestors.Visit(g.Cache.Inode(ino))
		if in != nil {
			ino = in.Ino()
		}
		m := g.Subtrees.Get(ino)
		g.changing = g.changing || g.Prepared(in)
		switch {
		case steps < 0:
			return confine.Unknown, gaps
		case ino < wire.FirstFreeIno:
			return confine.Gone, gaps
		case m.Is(record.Imported) && g.gaveUp():
			return scope.Descend(scope.Locate(m.Path), g.names), gaps
		case m.Is(record.Imported):
			ino = m.Parent
			if !m.ImportedFrag() {
				g.names = append(g.names, m.Name)
			}
		case in == nil || in.IsStub() || in.Primary() == nil:
			c := g.Ancestors.Value(ino)
			if c == nil {
				return confine.Unknown, append(gaps, gap{ino, slices.Clone(g.names), g.changing})
			}
			ino, g.names = c.Up, append(g.names, c.Name)
		case subtree.RejoinedDir(g.Cache, in) != nil:
			ino = subtree.RejoinedDir(g.Cache, in).Ino()
		case in.IsStray():
			return unlinkedPosition(scope, in), gaps
		default:
			ino, g.names = in.Parent().Ino(), append(g.names, in.Primary().Name())
		}
	}
	return scope.Descend(confine.Root, g.names), gaps
}

// gaveUp reports whether recovery has waited too long for another rank. It then goes by the paths
// that its subtrees had when they were imported.
func (g *Guard) gaveUp() bool {
	return g.Env.State < clustermap.RankActive && g.giveUp != 0 && g.Env.Now >= g.giveUp
}

// find calls done, perhaps at once, with an inode of any rank. It keeps trying while wanted is true.
func (g *Guard) find(scope confine.Scope, ino wire.Ino, wanted func() bool, done func(confine.Inode)) {
	misses := 0
	var try func()
	try = func() {
		last := g.gaveUp()
		g.findOnce(scope, ino, 0, func(in confine.Inode) {
			if in.Position == confine.Gone {
				misses++
			}
			again := in.Position == confine.Unknown || in.Position == confine.Gone && misses < maxMisses
			if !again || last || !wanted() {
				done(in)
				return
			}
			if in.Position == confine.Unknown {
				g.giveUp = timer.Earliest(g.giveUp, g.Env.Now+recoveryNs)
			}
			g.retries.Wait(try)
			g.Env.Timers.Advance(&g.retry, g.Env.Now+retryNs)
		})
	}
	try()
}

func (g *Guard) findOnce(scope confine.Scope, ino wire.Ino, hops uint32, done func(confine.Inode)) {
	g.Locate(ino, func(p subtree.Place) {
		switch {
		case p.Undecided != nil:
			done(confine.Inode{Position: confine.Unknown})
		case hops > maxHops, p.Inode == nil && (p.Rank == wire.NoRank || p.Rank == g.Env.Rank):
			done(confine.Inode{Position: confine.Gone})
		case p.Inode != nil:
			at, gaps := g.cached(scope, p.Inode)
			g.closeGaps(scope, facts(p.Inode, at), gaps, hops, done)
		default:
			question := confine.Question{To: p.Rank,
				Query: wire.ScopeQuery{Ino: ino, Path: scope.String(), Hops: hops + 1}}
			if !g.Env.Wanted(p.Rank) {
				question.To = 0 // it inherits from a rank that has stopped
			}
			if question.To == g.Env.Rank {
				done(confine.Inode{Position: confine.Gone})
			} else if m := g.queries.Ask(question, g.Env.Epoch, g.Env.Now, done); m != nil {
				g.Peers.Send(question.To, 0, m)
				g.Env.Timers.Set(&g.expiry, g.queries.Due())
			}
		}
	})
}

// closeGaps completes the position of in. It stops at the first link that lies in the scope.
func (g *Guard) closeGaps(scope confine.Scope, in confine.Inode, gaps []gap, hops uint32, done func(confine.Inode)) {
	if len(gaps) == 0 {
		done(in)
		return
	}
	g.findOnce(scope, gaps[0].dir, hops+1, func(dir confine.Inode) {
		in.Position = scope.Descend(dir.Position, gaps[0].names)
		if len(gaps) == 1 {
			in.Position = unlessChanging(in.Position, gaps[0].changing)
		}
		if scope.Contains(in.Position) || in.Position == confine.Unknown {
			done(in)
			return
		}
		g.closeGaps(scope, in, gaps[1:], hops, done)
	})
}

// SetScopes sets the paths whose keys may use an inode without links.
func SetScopes(in *cache.Inode, paths ...string) {
	if len(paths) > 0 {
		in.Rec.Xattrs = xattr.Set(in.Rec.Xattrs, scopesXattr, []byte(strings.Join(paths, "\x00")))
	} else if _, has := in.Rec.Xattr(scopesXattr); has {
		in.Rec.Xattrs = xattr.Drop(in.Rec.Xattrs, scopesXattr)
	}
}

func unlinkedPosition(scope confine.Scope, in *cache.Inode) confine.Position {
	paths, _ := in.Rec.Xattr(scopesXattr)
	for path := range strings.SplitSeq(string(paths), "\x00") {
		if scope.Contains(scope.Locate(path)) {
			return scope.Below()
		}
	}
	return confine.Gone
}

// Unlinked records who may still use in, which has lost its last link: the keys that hold caps on
// it, and those of the path of dir unless that is nil.
func (g *Guard) Unlinked(in, dir *cache.Inode) {
	var paths []string
	if g.inUse {
		for _, rec := range in.Caps.All() {
			if s := g.Sessions.Get(rec.Client); s != nil && s.Policy.HasPath() {
				paths = append(paths, s.Policy.Scope.String())
			}
		}
		if dir != nil {
			paths = append(paths, g.Ancestors.Path(dir))
		}
	}
	slices.Sort(paths)
	SetScopes(in, slices.Compact(paths)...)
}

// Handle reports whether msg was a query or its reply. A query that comes too early is repeated.
func (g *Guard) Handle(from wire.Rank, msg wire.Message) bool {
	switch m := msg.(type) {
	case *wire.ScopeReply:
		g.queries.Answer(m)
	case *wire.ScopeQuery:
		if g.Log.Writable() && g.Env.State >= clustermap.RankReconnect {
			g.findOnce(confine.ParseScope(m.Path), m.Ino, m.Hops, func(in confine.Inode) {
				g.Peers.Send(from, 0, in.Reply(m.ID))
			})
		}
	default:
		return false
	}
	return true
}

// Tick ends overdue queries and repeats searches.
func (g *Guard) Tick() {
	g.queries.Expire(g.Env.Now)
	g.Env.Timers.Set(&g.expiry, g.queries.Due())
	if g.retry.Due(g.Env.Now) {
		g.Env.Timers.Stop(&g.retry)
		g.retries.Wake()
	}
}
