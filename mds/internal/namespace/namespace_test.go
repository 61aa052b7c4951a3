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

type host struct{ namespace.Host }

func (host) Full() bool                 { return false }
func (host) Unlinked(_, _ *cache.Inode) {}

func TestUnlinkedFileIsPurgedOnceUnused(t *testing.T) {
	f := ranktest.New(0)
	deps := replica.Deps{Env: f.Env, Cache: f.Cache, Subtrees: f.Subtrees, Locator: f.Locator,
		Updates: f.Updates, Peers: f.Peers, Engine: f.Engine, Log: f.Log}
	replicas := replica.New(deps, f.Sessions.Quiet)
	tree := &namespace.Tree{Host: host{}, Env: f.Env, Log: f.Log, Cache: f.Cache, Updates: f.Updates, Inos: &f.Inos,
		Subtrees: f.Subtrees, Replicas: replicas, Stats: rstat.New(deps, &replicas.Rstats, nil, new(int64))}
	strays := namespace.NewStrays(tree, f.Sessions, purge.IO{Store: f.Store, Report: f.Env})
	in := f.Add(f.Root, "f", record.ModeReg)
	in.Rec.Size = 100
	in.Pin()
	ent := f.Updates.Begin()
	tree.Unlink(ent, in.Primary(), in)
	f.Updates.Submit(ent)
	purged := func() bool {
		strays.Consider(in)
		for range 2 {
			strays.Run(f.Env.Now, 0, true)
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
