package volume_test

import (
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestGroupIsTakenOnceAndFoundByItsID(t *testing.T) {
	s := newSite(t)
	a, b := s.name+"-a", s.name+"-b"
	dir := s.create(a, files{"file": "first"})
	s.create(b, nil)
	first, err := s.TakeGroup(t.Context(), s.name, []string{b, a})
	treetest.Must(t, err)
	clustertest.Write(t, dir, files{"file": "second"})
	again, err := s.TakeGroup(t.Context(), s.name, []string{a, b})
	treetest.Must(t, err)
	found, err := s.Group(t.Context(), first[0].Group)
	if err != nil || len(first) != 2 || !slices.Equal(again, first) || !slices.Equal(found, first) {
		t.Fatalf("took %+v, then %+v, and found %+v, %v", first, again, found, err)
	}
	clustertest.Expect(t, dir+"/.snap/"+first[0].Name, files{"file": "first"})
	_, err = s.TakeGroup(t.Context(), s.name, []string{a})
	expectError(t, err, volume.ErrExists)

	// A repeated deletion must not reach a later group of that name.
	treetest.Must(t, s.RemoveSnapshot(t.Context(), first[0].ID), s.RemoveSnapshot(t.Context(), first[1].ID))
	later, err := s.TakeGroup(t.Context(), s.name, []string{a, b})
	treetest.Must(t, err)
	s.expectSnapshots(later...)
	if found, err := s.Group(t.Context(), first[0].Group); err != nil || len(found) > 0 {
		t.Errorf("the old id finds %+v, %v", found, err)
	}
}

func TestFailedGroupLeavesNoSnapshot(t *testing.T) {
	s := newSite(t)
	a, b := s.name+"-a", s.name+"-b"
	dir := s.create(a, nil)
	for want, volumes := range map[error][]string{volume.ErrNotFound: {a, b}, volume.ErrInvalid: {a, a}} {
		_, err := s.TakeGroup(t.Context(), s.name, volumes)
		expectError(t, err, want)
	}
	treetest.Must(t, os.Mkdir(s.create(b, nil)+"/.snap/csi-group@"+s.name, 0o700))
	_, err := s.TakeGroup(t.Context(), s.name, []string{a, b})
	expectError(t, err, volume.ErrExists)
	s.expectSnapshotNames(dir)
}

func TestKeyNeedsTheRightToEveryDirectoryOfAGroup(t *testing.T) {
	s := newSite(t)
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, files{"in/a/": "", "in/b/": "", "in/moved/": ""})
	connect := func(snapshots bool) (takeWith func(other string) error) {
		key := clustertest.ClientKey(t, wire.Identity{Path: clustertest.ClusterPath(t, dir+"/in"), Snapshots: snapshots})
		c, k, dirs := clustertest.Session(t, key).Client, &client.Caller{}, map[string]wire.Ino{}
		for _, name := range []string{"a", "b", "moved"} {
			e, err := c.Lookup(k, c.Root(), name)
			treetest.Must(t, err)
			dirs[name] = e.Ino
		}
		return func(other string) error {
			return c.Setxattr(k, client.SnapDir(dirs["a"]), wire.SnapGroupXattr, wire.SnapGroupValue(other, []wire.Ino{dirs[other]}), 0)
		}
	}
	without, with := connect(false), connect(true)
	treetest.Must(t, os.Rename(dir+"/in/moved", dir+"/moved"))

	expectError(t, without("b"), syscall.EPERM)
	expectError(t, with("moved"), syscall.EACCES)
	expectError(t, with("a"), syscall.EINVAL)
	treetest.Must(t, with("b"))
	s.expectSnapshotNames(dir+"/in/a", "b")
	s.expectSnapshotNames(dir + "/moved")
}
