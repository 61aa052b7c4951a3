package mds

import (
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/confine"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/timer"
	"github.com/capstan-fs/capstan/wire"
)

// scopeFinder finds where an inode lies relative to the path of a key. The cache and the replicas
// of ancestors usually tell. Otherwise it asks other ranks, which answer from their reconnect phase
// on, so ranks that recover together do not wait for each other.
type scopeFinder struct {
	r        *Rank
	inUse    bool // a key with a path has had a session here
	queries  confine.Queries
	retries  []func()
	retryAt  int64
	timer    timer.Timer
	giveUp   int64    // when a recovering rank stops waiting for other ranks; 0: it has not waited
	names    []string // scratch
	changing bool     // the last walk met an inode of a prepared transaction
}

const (
	scopeRetryNs    = 20e6
	scopeRecoveryNs = 10e9
	scopeMisses     = 3 // the index may lag behind an inode that moves
)

// scopesXattr is a hidden xattr of an unlinked inode: the paths whose keys may still use it,
// separated by NUL. It is stored so that the rank's successor can check reconnecting clients.
const scopesXattr = hiddenXattrs + "unlinked.scopes"

func accessFacts(in *cache.Inode, at confine.Position) confine.Inode {
	_, acl := in.Rec.Xattr(xattrACLAccess)
	return confine.Inode{Position: at, Mode: in.Rec.Mode, UID: in.Rec.UID, GID: in.Rec.GID, HasACL: acl}
}

// scopeGap is the first ancestor of which this rank knows too little.
type scopeGap struct {
	dir      wire.Ino
	names    []string // from the inode up to dir
	changing bool
}

// cached is the position of in as far as the cache tells. If that is Unknown, the gaps decide.
func (f *scopeFinder) cached(scope confine.Scope, in *cache.Inode) (confine.Position, []scopeGap) {
	if len(scope) == 0 {
		return scope.Below(), nil
	}
	f.changing = f.r.promised[in] > 0
	at, gaps := f.walkLinks(scope, in)
	return unlessChanging(at, f.changing), gaps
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
func (f *scopeFinder) walkLinks(scope confine.Scope, in *cache.Inode) (confine.Position, []scopeGap) {
	if len(in.Rec.Backs) == 0 || in.IsDir() || in.IsStray() {
		f.names = f.names[:0]
		return f.walk(scope, in.Ino(), nil)
	}
	var gaps []scopeGap
	for link := range in.Rec.AllBacks() {
		var at confine.Position
		f.names = append(f.names[:0], link.Name)
		if at, gaps = f.walk(scope, link.Dir, gaps); scope.Contains(at) {
			return at, nil
		}
	}
	if len(gaps) > 0 {
		return confine.Unknown, gaps
	}
	return confine.Outside, nil
}

// walk adds the names from ino up to the root to f.names and matches them, or appends a gap.
func (f *scopeFinder) walk(scope confine.Scope, ino wire.Ino, gaps []scopeGap) (confine.Position, []scopeGap) {
	r := f.r
	// What is known of several ranks is of different moments and may form a cycle.
	for steps := r.cache.Len() + r.replicas.Ancestors.Len(); ino != wire.RootIno; steps-- {
		in, m := r.cache.Inode(ino), r.subtrees.Get(ino)
		f.changing = f.changing || r.promised[in] > 0
		switch {
		case steps < 0:
			return confine.Unknown, gaps
		case ino < wire.FirstFreeIno:
			return confine.Gone, gaps
		case m != nil && m.Taken() && f.gaveUp():
			return scope.Descend(scope.Locate(m.Path), f.names), gaps
		case m != nil && m.Taken():
			if ino = m.Parent; !m.ImportedFrag() {
				f.names = append(f.names, m.Name)
			}
		case in == nil || in.IsStub() || in.Primary() == nil:
			v := r.replicas.Ancestors.Value(ino)
			if v == nil {
				return confine.Unknown, append(gaps, scopeGap{ino, slices.Clone(f.names), f.changing})
			}
			ino, f.names = v.Up, append(f.names, v.Name)
		case subtree.RejoinedDir(r.cache, in) != nil:
			ino = subtree.RejoinedDir(r.cache, in).Ino()
		case in.IsStray():
			return unlinkedPosition(scope, in), gaps
		default:
			ino, f.names = in.Parent().Ino(), append(f.names, in.Primary().Name())
		}
	}
	return scope.Descend(confine.Root, f.names), gaps
}

// gaveUp reports whether recovery has waited too long for another rank. It then goes by the paths
// that its subtrees had when they were imported.
func (f *scopeFinder) gaveUp() bool {
	return f.r.env.State < stateActive && f.giveUp != 0 && f.r.env.Now >= f.giveUp
}

// find calls done, perhaps at once, with an inode of any rank. It keeps trying while wanted is true.
func (f *scopeFinder) find(scope confine.Scope, ino wire.Ino, wanted func() bool, done func(confine.Inode)) {
	misses := 0
	var try func()
	try = func() {
		last := f.gaveUp()
		f.findOnce(scope, ino, 0, func(in confine.Inode) {
			if in.Position == confine.Gone {
				misses++
			}
			again := in.Position == confine.Unknown || in.Position == confine.Gone && misses < scopeMisses
			if !again || last || !wanted() {
				done(in)
				return
			}
			if in.Position == confine.Unknown {
				f.giveUp = timer.Earliest(f.giveUp, f.r.env.Now+scopeRecoveryNs)
			}
			f.retries, f.retryAt = append(f.retries, try), timer.Earliest(f.retryAt, f.r.env.Now+scopeRetryNs)
		})
	}
	try()
}

func (f *scopeFinder) findOnce(scope confine.Scope, ino wire.Ino, hops uint32, done func(confine.Inode)) {
	r := f.r
	r.locator.Locate(ino, func(p subtree.Place) {
		switch {
		case p.Undecided != nil:
			done(confine.Inode{Position: confine.Unknown})
		case hops > maxAscents, p.Inode == nil && (p.Rank == wire.NoRank || p.Rank == r.cfg.Rank):
			done(confine.Inode{Position: confine.Gone})
		case p.Inode != nil:
			at, gaps := f.cached(scope, p.Inode)
			f.closeGaps(scope, accessFacts(p.Inode, at), gaps, hops, done)
		default:
			question := confine.Question{To: p.Rank, Query: wire.ScopeQuery{Ino: ino, Path: scope.String(), Hops: hops + 1}}
			if r.env.FSMap != nil && !r.env.FSMap.Wanted(p.Rank) {
				question.To = 0 // it inherits from a rank that has stopped
			}
			if question.To == r.cfg.Rank {
				done(confine.Inode{Position: confine.Gone})
			} else if m := f.queries.Ask(question, r.cfg.Epoch, r.env.Now, done); m != nil {
				r.peers.Send(question.To, 0, m)
			}
		}
	})
}

// closeGaps completes the position of in. It stops at the first link that lies in the scope.
func (f *scopeFinder) closeGaps(scope confine.Scope, in confine.Inode, gaps []scopeGap, hops uint32, done func(confine.Inode)) {
	if len(gaps) == 0 {
		done(in)
		return
	}
	f.findOnce(scope, gaps[0].dir, hops+1, func(dir confine.Inode) {
		in.Position = scope.Descend(dir.Position, gaps[0].names)
		if len(gaps) == 1 {
			in.Position = unlessChanging(in.Position, gaps[0].changing)
		}
		if scope.Contains(in.Position) || in.Position == confine.Unknown {
			done(in)
			return
		}
		f.closeGaps(scope, in, gaps[1:], hops, done)
	})
}

// fromPeer reports whether ev was a query or its reply. A query that comes too early is repeated.
func (f *scopeFinder) fromPeer(ev *Event) bool {
	switch m := ev.Msg.(type) {
	case *wire.ScopeReply:
		f.queries.Answer(m)
	case *wire.ScopeQuery:
		if from := ev.Rank; f.r.log.Writable() && f.r.env.State >= stateReconnect {
			f.findOnce(confine.ParseScope(m.Path), m.Ino, m.Hops, func(in confine.Inode) { f.r.peers.Send(from, 0, in.Reply(m.ID)) })
		}
	default:
		return false
	}
	return true
}

func (f *scopeFinder) due() int64 { return timer.Earliest(f.retryAt, f.queries.Due()) }

func (f *scopeFinder) tick() {
	f.queries.Expire(f.r.env.Now)
	if f.r.env.Now < f.retryAt {
		return
	}
	retries := f.retries
	f.retries, f.retryAt = nil, 0
	for _, try := range retries {
		try()
	}
}

// unlinked records who may still use in, which has lost its last name: the keys that hold caps on
// it. After an import its users may have none yet, so the path of dir counts too. dir may be nil.
func (f *scopeFinder) unlinked(in, dir *cache.Inode) {
	var paths []string
	if f.inUse {
		for _, rec := range in.Caps.All() {
			if s := f.r.sessions.Get(rec.Client); s != nil && s.Policy.HasPath() {
				paths = append(paths, s.Policy.Scope.String())
			}
		}
		if dir != nil && f.r.env.Now < f.r.strays.HeldUntil() {
			paths = append(paths, f.r.replicas.Ancestors.Path(dir))
		}
	}
	slices.Sort(paths)
	setScopes(in, slices.Compact(paths)...)
}

func setScopes(in *cache.Inode, paths ...string) {
	if len(paths) > 0 {
		in.Rec.Xattrs = record.SetXattr(in.Rec.Xattrs, scopesXattr, []byte(strings.Join(paths, "\x00")))
	} else if _, has := in.Rec.Xattr(scopesXattr); has {
		in.Rec.Xattrs = record.DropXattr(in.Rec.Xattrs, scopesXattr)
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
