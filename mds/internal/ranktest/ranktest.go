// Package ranktest is the fixture of component tests: the components up to the request pipeline,
// active and with an empty root directory. Every object read misses.
package ranktest

import (
	"cmp"
	"fmt"

	"github.com/capstan-fs/capstan/caps"
	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/sessiontable"
	"github.com/capstan-fs/capstan/journal"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/dirfrag"
	"github.com/capstan-fs/capstan/mds/internal/env"
	"github.com/capstan-fs/capstan/mds/internal/inonum"
	"github.com/capstan-fs/capstan/mds/internal/issuer"
	"github.com/capstan-fs/capstan/mds/internal/load"
	"github.com/capstan-fs/capstan/mds/internal/mdlog"
	"github.com/capstan-fs/capstan/mds/internal/objio"
	"github.com/capstan-fs/capstan/mds/internal/output"
	"github.com/capstan-fs/capstan/mds/internal/recall"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/request"
	"github.com/capstan-fs/capstan/mds/internal/sessions"
	"github.com/capstan-fs/capstan/mds/internal/subtree"
	"github.com/capstan-fs/capstan/mds/internal/trace"
	"github.com/capstan-fs/capstan/mds/internal/update"
	"github.com/capstan-fs/capstan/wire"
)

// Fixture records the output of the components.
type Fixture struct {
	*request.Pipeline
	Inos    inonum.Table
	Store   *objio.Client
	Peers   *output.Peers
	Root    *cache.Inode
	Sent    []wire.Message // to clients
	ToPeers []wire.Message

	pending []func()
	lastTid wire.Tid
}

// New returns the fixture of a rank.
func New(rank wire.Rank) *Fixture {
	f := &Fixture{}
	e := &env.Env{Rank: rank, Now: 1, State: clustermap.RankActive, Exit: func(err error) { panic(err) }}
	h := host{f: f}
	f.Pipeline = request.NewPipeline(request.Deps{PurgeBacklog: func() int { return 0 },
		Log: &mdlog.Log{}, Trace: &trace.Tracer{},
		Engine: locker.New(lockHost{f: f}), Locator: &subtree.Locator{Env: e, Subtrees: subtree.NewTable(e)}, Load: load.New(h),
		Recall: &recall.Recaller{}, SettleLocks: func() { f.Engine.Settle() }})
	f.Unfinished = func(*wire.Request, wire.Ino) request.Op { return nil }
	f.Peers = output.NewPeers(f.Log, func(_ wire.Rank, m wire.Message) { f.ToPeers = append(f.ToPeers, m) })
	f.Store = objio.New(f.Log, 0, func(op objio.Op) {
		var code uint32
		if !op.Ops[0].Kind.Mutates() {
			code = objio.NotFound
		}
		f.pending = append(f.pending, func() { f.Store.Answer(op.Token, code, nil) })
	})
	f.Log.Init(mdlog.Config{Rank: rank, Create: true, Limits: mdlog.Limits{SegmentBytes: 1 << 20, Segments: 8}},
		e, h, f.Store)
	f.Index = inonum.NewIndex(f.Store, 0)
	f.Cache = cache.New(cache.Config{Rank: rank}, e, cacheHost{}, f.Log, f.Store, f.Index)
	f.Cache.SetLimit(1 << 30)
	f.Updates = update.New(f.Log, f.Cache, update.Hooks{})
	f.Frags = dirfrag.New(e, fragHost{}, f.Cache, &f.Inos)
	out := output.NewClients(f.Log, 0, func(_ *sessions.Session, m output.Message) { f.Sent = append(f.Sent, m.Body) })
	f.Sessions = sessions.NewTable(out, sessions.Deps{Env: e, Log: f.Log, Updates: f.Updates, Store: f.Store,
		Trace: f.Trace, Requests: f.Pipeline})
	f.Caps = issuer.New(&issuer.Deps{Env: e, Log: f.Log, Updates: f.Updates, Store: f.Store, Cache: f.Cache,
		Frags: f.Frags, Subtrees: f.Subtrees, Engine: f.Engine, Sessions: f.Sessions, Trace: f.Trace,
		FragStats: capHost{}, Host: capHost{}})
	f.Log.Replay(h)
	f.Flush()
	f.Inos.Start(h.Reserve, []uint64{uint64(rank) + 1})
	f.Inos.Refill()
	base := f.Cache.Base()
	f.Cache.CreateDir(base)
	f.Root = f.add(base, record.RootName, wire.RootIno, record.ModeDir)
	for i := range wire.SystemShards {
		f.add(base, fmt.Sprint("stray", i), wire.StrayDir(rank, i), record.ModeDir)
		f.add(base, fmt.Sprint("links", i), wire.LinksDir(rank, i), record.ModeDir)
	}
	return f
}

// Add caches a new inode without journaling it.
func (f *Fixture) Add(dir *cache.Inode, name string, mode uint32) *cache.Inode {
	return f.add(dir, name, f.Inos.Take(), mode)
}

func (f *Fixture) add(dir *cache.Inode, name string, ino wire.Ino, mode uint32) *cache.Inode {
	in := f.Cache.Add(record.Inode{Ino: ino, Mode: mode, Nlink: 1, ObjectSize: 1 << 22})
	f.Cache.Bind(f.Cache.Dentry(dir.Dir(), name), record.Primary, in)
	dir.Dir().Header.Entries++
	if in.IsDir() {
		f.Cache.CreateDir(in)
	}
	return in
}

// SetRanks installs an FSMap with n active ranks.
func (f *Fixture) SetRanks(n int) {
	f.Env.FSMap = &clustermap.FSMap{MaxRanks: uint32(n), Ranks: map[wire.Rank]clustermap.RankInfo{}}
	for i := range wire.Rank(n) {
		f.Env.FSMap.Ranks[i] = clustermap.RankInfo{State: clustermap.RankActive, InoRanges: []uint64{uint64(i) + 1}}
	}
}

// Client opens a session.
func (f *Fixture) Client(id uint64) *sessions.Session {
	return f.Sessions.Add(wire.Instance{Nonce: id}, "host:/mnt", sessiontable.Open)
}

// Send runs a request without completing any I/O. The result returns its reply, or nil.
func (f *Fixture) Send(s *sessions.Session, m wire.Request) (reply func() *wire.Reply) {
	f.lastTid++
	m.Tid = cmp.Or(m.Tid, f.lastTid)
	from := len(f.Sent)
	f.Receive(s, &m)
	f.Settle()
	return func() *wire.Reply {
		for _, sent := range f.Sent[from:] {
			if rep, ok := sent.(*wire.Reply); ok && rep.Tid == m.Tid {
				return rep
			}
		}
		return nil
	}
}

// Flush completes all I/O and runs the requests that it wakes.
func (f *Fixture) Flush() {
	for f.pending = append(f.pending, func() {}); len(f.pending) > 0; f.pending = f.pending[1:] {
		f.pending[0]()
		f.Settle()
		f.Log.Pump(0, true)
	}
}

// The hosts embed nil interfaces for the methods that no test reaches.
type (
	host struct {
		mdlog.Host
		mdlog.Applier
		f *Fixture
	}
	lockHost struct {
		locker.Host
		f *Fixture
	}
	cacheHost struct{ cache.Host }
	fragHost  struct{ dirfrag.Host }
	capHost   struct{ issuer.Host }
)

func (h host) Write(off journal.Pos, _ []byte) {
	f := h.f
	f.pending = append(f.pending, func() {
		f.Log.Written(off, false, f.Sessions.Release)
		f.Peers.Release()
		f.Store.Release()
	})
}

func (host) Reserve(_ wire.Ino, durable func()) journal.Pos {
	durable()
	return 0
}

func (h lockHost) Reissue(o locker.Object) {
	switch o := o.(type) {
	case *cache.Inode:
		h.f.Caps.Reissue(o)
	case *cache.Dentry:
		h.f.Caps.Leases.Reissue(o)
	}
}

func (host) Finish(resume func())                      { resume() }
func (host) Opened(bool)                               {}
func (host) HalfLifeNs() int64                         { return 10e9 }
func (host) Counter(wire.Ino) *load.Counter            { return nil }
func (host) Parent(wire.Ino) wire.Ino                  { return 0 }
func (lockHost) Wake(set *locker.LockSet)              { set.User.(*request.Request).Requeue() }
func (lockHost) Pin(locker.Object, int)                {}
func (lockHost) Base(*locker.Lock)                     {}
func (lockHost) Absorb(*locker.Lock) bool              { return true }
func (cacheHost) Added(*cache.Inode)                   {}
func (capHost) Released(*cache.Inode)                  {}
func (cacheHost) Dropped(wire.Ino)                     {}
func (cacheHost) Released(*cache.Inode)                {}
func (cacheHost) WatchLoner(*cache.Inode, int64)       {}
func (host) OldestDirty() (journal.Pos, bool)          { return 0, false }
func (host) FlushBefore(journal.Pos)                   {}
func (fragHost) MustMerge(*cache.Dir) bool             { return false }
func (fragHost) MustStaySplit(*cache.Dir) bool         { return false }
func (fragHost) Limits() dirfrag.Limits                { return dirfrag.Limits{Split: 1 << 30} }
func (capHost) Abandoned(string, *cache.Inode)         {}
func (capHost) Prepared(*cache.Inode) bool             { return false }
func (capHost) Distributed(*cache.Inode) bool          { return false }
func (capHost) Exact(*cache.Inode) bool                { return true }
func (capHost) AddTo(*cache.Inode, *wire.Attr)         {}
func (capHost) Allowed(*cache.Inode, uint64) caps.Bits { return ^caps.Bits(0) }
