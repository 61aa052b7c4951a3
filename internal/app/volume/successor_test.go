package volume_test

import (
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/base/mountstate"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// A mount's successor repeats a request with the progress that its predecessor has left.
func TestRepeatedRmdirOfASnapshotSucceedsAndSparesALaterOne(t *testing.T) {
	s, dir := newSite(t), clustertest.Dir(t)
	key := clustertest.ClientKey(t, wire.Identity{Path: clustertest.ClusterPath(t, dir), Snapshots: true})
	c := clustertest.Session(t, key).Client
	k := &client.Caller{Progress: &mountstate.Progress{}}
	rmdir := func() error { return c.Rmdir(k, client.SnapDir(c.Root()), "daily") }

	clustertest.Snapshot(t, dir, "daily")
	treetest.Must(t, rmdir(), rmdir())
	s.expectSnapshotNames(dir)
	clustertest.Snapshot(t, dir, "daily")
	treetest.Must(t, rmdir())
	s.expectSnapshotNames(dir, "daily")
}
