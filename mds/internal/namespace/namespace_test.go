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
)

func TestUnlinkedFileIsPurgedOnceUnused(t *testing.T) {
	f := ranktest.New(0)
	deps := replica.Deps{Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: f.Engine, Log: f.Log}
	replicas := replica.New(deps, f.Sessions.Quiet)
	tree := &namespace.Tree{Locator: f.Locator, Log: f.Log, Updates: f.Updates, Inos: &f.Inos,
		Unlinked: func(_, _ *cache.Inode) {}, Replicas: replicas, Stats: rstat.New(deps, &replicas.Rstats, nil, new(int64))}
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
	if f.Cache.Unpin(in); !purged() || f.Cache.StrayDir(in.Ino()).Header.Entries != 0 {
		t.Error("the stray is left")
	}
}
