package replica_test

import (
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/locker"
	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/wire"
)

// node is one of two ranks. It also stands in for the owner of the statistics.
type node struct {
	*ranktest.Fixture
	m       *replica.Manager
	engine  *locker.Engine
	reports []func() // asked for and not finished
}

func (n *node) Absorb(_ int64, done func()) { done() }
func (n *node) Report(_ wire.Rank, _ []wire.Ino, _ int64, _ bool, done func()) {
	n.reports = append(n.reports, done)
}

type lockHost struct{ *replica.Manager }

func (*lockHost) Base(*locker.Lock)     {}
func (*lockHost) Reissue(locker.Object) {}
func (*lockHost) Wake(set *locker.LockSet) {
	if fn, ok := set.User.(func()); ok {
		fn()
	}
}

// pair has /d on rank 0, and one child of it on rank 1.
type pair struct {
	auth, other *node
	dir, child  *cache.Inode
	level1      bool
}

func newNode(rank wire.Rank) *node {
	f, h := ranktest.New(rank), &lockHost{}
	engine := locker.New(h)
	h.Manager = replica.New(replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: engine, Log: f.Log}, func() bool { return false })
	n := &node{Fixture: f, m: h.Manager, engine: engine}
	n.m.Rstats.Deltas = n
	return n
}

func newPair(child string, level1 bool) *pair {
	p := &pair{auth: newNode(0), other: newNode(1), level1: level1}
	p.dir = p.auth.Add(p.auth.Root, "d", record.ModeDir)
	p.child = p.other.Add(p.other.Cache.LinksDir(0).Inode(), "child", record.ModeDir)
	row := record.Subtree{Ino: p.child.Ino(), State: record.Imported, Parent: p.dir.Ino(), Name: child}
	p.other.Subtrees.Set(row)
	row.State, row.Rank, row.Named = record.Exported, 1, true
	p.auth.Subtrees.Set(row)
	p.run()
	return p
}

// run delivers all messages.
func (p *pair) run() {
	for from, to, idle := p.auth, p.other, 0; idle < 2; from, to = to, from {
		from.m.Run()
		from.m.Settle()
		from.Flush()
		idle++
		for _, m := range from.ToPeers {
			if l, is := m.(*wire.DirLock); is && p.level1 {
				m = l.AtLevel1()
			}
			to.m.Handle(from.Env.Rank, wire.Instance{}, m)
			to.m.Settle()
			idle = 0
		}
		from.ToPeers = nil
	}
}

// request asks for a lock and delivers what follows.
func (p *pair) request(n *node, mode func(*locker.LockSet, *locker.Lock), l *locker.Lock) *locker.LockSet {
	set := &locker.LockSet{}
	mode(set, l)
	set.Acquire(n.engine)
	p.run()
	return set
}

func TestAncestorIsUnreadableWhileItChanges(t *testing.T) {
	for _, level1 := range []bool{false, true} {
		p := newPair("sub", level1)
		a := &p.other.m.Ancestors
		if got := a.Path(p.child); got != "/d/sub" {
			t.Errorf("path %q", got)
		}
		set := p.request(p.auth, (*locker.LockSet).X, p.auth.m.Ancestors.Lock(p.dir))
		if set.WaitingOn() != nil || a.Value(p.dir.Ino()) != nil {
			t.Fatalf("the xlock waits on %v, and the replica has %v", set.WaitingOn(), a.Value(p.dir.Ino()))
		}
		p.dir.Rec.Xattrs = xattr.Set(nil, "ceph.dir.pin.random", []byte("1"))
		set.Release(p.auth.engine)
		p.run()
		if d, known := a.Find(p.dir.Ino()); !known || string(d.Xattr("ceph.dir.pin.random")) != "1" {
			t.Errorf("the replica has %v", a.Value(p.dir.Ino()))
		}
	}
}

func TestCountsWaitForAWriterOfThePreviousReplica(t *testing.T) {
	for _, level1 := range []bool{false, true} {
		p := newPair("/80000", level1)
		stats := &p.auth.m.FragStats
		writer := p.request(p.other, (*locker.LockSet).Wr, p.other.m.FragStats.Lock(p.child))
		l, _ := stats.ReadLock(p.dir)
		p.request(p.auth, (*locker.LockSet).Rd, l)
		p.auth.m.PeerUp(1)
		p.run()
		if writer.WaitingOn() != nil || stats.Exact(p.dir) {
			t.Fatalf("%v: readable beside a writer", l)
		}
		p.other.Add(p.child, "f", record.ModeReg)
		writer.Release(p.other.engine)
		p.run()
		if !stats.Exact(p.dir) || stats.Remote(p.dir).Entries != 1 {
			t.Errorf("%v: counts %+v", l, stats.Remote(p.dir))
		}
	}
}

func TestGrantsStartOnlyInReplicaStates(t *testing.T) {
	p := newPair("/80000", false)
	want := []string{"sync", "lock", "mix", "sync>mix_acked", "mix>sync_acked"}
	for i, row := range locker.IFile.Table().Rows {
		p.other.m.Handle(0, wire.Instance{}, &wire.DirLock{Lock: wire.DirLockFile, Op: wire.ReplicaGrant,
			Ino: p.dir.Ino(), ID: uint64(100 + i), State: row.Name})
		if got := p.other.m.FragStats.Lock(p.child).State(); (got == row.Name) != slices.Contains(want, row.Name) {
			t.Errorf("a grant in %s leaves it in %s", row.Name, got)
		}
	}
}

func TestLateReadersShareTheNextGather(t *testing.T) {
	p := newPair("sub", false)
	dir, served := p.dir.Ino(), 0
	for range 3 {
		p.auth.m.Rstats.Read(dir, map[wire.Rank][]wire.Ino{1: {p.child.Ino()}}, 1e9, func() { served++ })
		p.run()
	}
	for i, want := range []int{1, 3} {
		if len(p.other.reports) != i+1 || p.auth.m.Rstats.TryWrite(dir) || p.other.m.Rstats.TryWrite(dir) {
			t.Fatalf("gather %d: %d reports, locks %v", i, len(p.other.reports), p.auth.m.Locks(dir))
		}
		p.other.reports[i]()
		p.run()
		if served != want {
			t.Fatalf("gather %d: %d readers served, want %d", i, served, want)
		}
	}
	if !p.auth.m.Rstats.TryWrite(dir) || !p.other.m.Rstats.TryWrite(dir) {
		t.Errorf("not writable afterwards: %v", p.auth.m.Locks(dir))
	}
}

func TestAncestorLastSeenAtAStoppedRankIsLocated(t *testing.T) {
	p := newPair("sub", false)
	dir := p.auth.Add(p.auth.Root, "e", record.ModeDir)
	p.other.Env.FSMap = &clustermap.FSMap{MaxRanks: 2, Ranks: map[wire.Rank]clustermap.RankInfo{
		0: {State: clustermap.RankActive, InoRanges: []uint64{1}}, 2: {State: clustermap.RankStopped}}}
	p.other.Subtrees.Set(record.Subtree{Ino: p.child.Ino(), State: record.Imported, Rank: 2,
		Parent: dir.Ino(), Name: "sub"})
	p.run()
	if p.other.m.Ancestors.Value(dir.Ino()) == nil {
		t.Error("no replica of the parent")
	}
}

// A subtree can have a local parent, if its entry is in another rank's fragment.
func TestExportedParentOfAnImportedSubtreeIsDiscovered(t *testing.T) {
	n := newNode(0)
	dir, child := n.Add(n.Root, "d", record.ModeDir), n.Add(n.Cache.LinksDir(0).Inode(), "child", record.ModeDir)
	for _, row := range []record.Subtree{
		{Ino: child.Ino(), State: record.Imported, Rank: 1, Parent: dir.Ino(), Name: "sub"},
		{Ino: dir.Ino(), State: record.Exported, Rank: 1, Parent: wire.RootIno, Name: "d", Named: true},
	} {
		n.Subtrees.Set(row)
		n.Env.Now += replica.RetryNs
		n.m.Run()
		n.m.Settle()
	}
	if n.m.Ancestors.Len() != 1 {
		t.Error("the rank has not asked for the parent")
	}
}
