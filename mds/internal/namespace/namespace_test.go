package namespace_test

import (
	"testing"

	"github.com/capstan-fs/capstan/mds/internal/cache"
	"github.com/capstan-fs/capstan/mds/internal/namespace"
	"github.com/capstan-fs/capstan/mds/internal/purge"
	"github.com/capstan-fs/capstan/mds/internal/ranktest"
	"github.com/capstan-fs/capstan/mds/internal/record"
	"github.com/capstan-fs/capstan/mds/internal/replica"
	"github.com/capstan-fs/capstan/mds/internal/rstat"
	"github.com/capstan-fs/capstan/wire"
)

func newTree(f *ranktest.Fixture) *namespace.Tree {
	deps := replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: f.Engine, Log: f.Log}
	replicas := replica.New(deps, f.Sessions.Quiet)
	return &namespace.Tree{Locator: f.Locator, Log: f.Log, Updates: f.Updates, Inos: &f.Inos,
		Unlinked: func(_, _ *cache.Inode) {}, Replicas: replicas, Stats: rstat.New(deps, &replicas.Rstats, nil, new(int64))}
}

// An asynchronous request runs at its client's time, which may be before the split.
func TestRctimeOfADirectoryIsNotBehindItsFragments(t *testing.T) {
	f := ranktest.New(0)
	dir := f.Add(f.Root, "d", record.ModeDir)
	frag := f.Add(dir, "/00000", record.ModeDir).Dir()
	frag.Header.Ctime, f.Env.Wall = wire.Time{Sec: 9}, wire.Time{Sec: 5}
	newTree(f).TouchDir(frag)
	if whole, part := dir.Dir().Header.RCtime, frag.Header.RCtime; whole != part || part.Sec != 9 {
		t.Errorf("the directory has %v, and its fragment %v", whole, part)
	}
}

func TestUnlinkedFileIsPurgedOnceUnused(t *testing.T) {
	f := ranktest.New(0)
	tree := newTree(f)
	strays := namespace.NewStrays(tree, f.Sessions, purge.IO{Store: f.Store, Env: f.Env})
	in := f.Add(f.Root, "f", record.ModeReg)
	in.Rec.Size = 100
	in.Pin()
	ent := f.Updates.Begin()
	tree.Unlink(ent, in.Primary(), in)
	f.Updates.Submit(ent)
	purged := func() bool {
		strays.Consider(in)
		for range 2 {
			strays.Run(0, true)
			f.Flush()
		}
		return in.Dropped()
	}
	if purged() || f.Root.Dir().Has("f") {
		t.Fatal("a pinned inode must stay as a stray")
	}
	f.Cache.Unpin(in)
	if !purged() || f.Cache.StrayDir(in.Ino()).Header.Entries != 0 {
		t.Error("the stray is left")
	}
}
