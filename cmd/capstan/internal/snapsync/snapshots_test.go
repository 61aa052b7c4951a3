package snapsync

import (
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// The mirror deletes from the front of this list.
func TestSnapshotsAreListedOldestFirst(t *testing.T) {
	dir := newTree(t, files{"file": "data"})
	for _, name := range []string{"b", "ab", "c", "a"} {
		clustertest.Snapshot(t, dir, name)
	}
	expectSnapshots(t, dir, "b", "ab", "c", "a")

	usages, err := Measure(t.Context(), dir+"/.snap/a", 0)
	if err != nil || len(usages) != 1 || usages[0].Name != "a" {
		t.Errorf("the usage of a is %+v, %v", usages, err)
	}
	all, err := ListAll(t.Context(), clustertest.Session(t, clustertest.Admin(t)).Client, true)
	path := clustertest.ClusterPath(t, dir) + "/.snap/ab"
	if err != nil || !slices.ContainsFunc(all, func(s Snapshot) bool { return s.Path == path && !s.Deleted }) {
		t.Errorf("%s is not among %+v, %v", path, all, err)
	}
}

// A user decides what such a directory holds.
func TestOrdinaryDirectoryNamedSnapIsNotTrusted(t *testing.T) {
	dir := newTree(t, files{"file": "work", "real/s/file": "planted"})
	treetest.Must(t, unix.Rename(dir+"/real", dir+"/.snap"))
	_, err := List(dir, "")
	errtest.Contains(t, err, "is an ordinary entry")
	_, err = newCopier(t).Restore(t.Context(), dir+"/.snap/s", RestoreOptions{})
	errtest.Contains(t, err, "is not in a snapshot")

	clustertest.Expect(t, dir, files{"file": "work", ".snap/s/file": "planted"})
}

func TestScheduleIsSetAndRemoved(t *testing.T) {
	dir := clustertest.Dir(t)
	for _, want := range []wire.SnapSchedule{{}, {EverySeconds: 86400, Last: 3, Monthly: 12}, {}} {
		treetest.Must(t, SetSchedule(dir, want))
		if got, err := Schedule(dir); err != nil || got != want {
			t.Errorf("got %+v, %v; want %+v", got, err, want)
		}
	}
}
