package volume_test

import (
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/client"
	"github.com/capstan-fs/capstan/internal/app/cluster/mount"
	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func readerSpec(name string, of volume.Snapshot) volume.Spec {
	return volume.Spec{Name: name, Size: 1, Source: volume.Source{Snapshot: of.ID}, ReadOnly: true}
}

func (s site) reader(name string, of volume.Snapshot) volume.Info {
	s.Helper()
	info, err := s.Create(s.Context(), readerSpec(name, of))
	if err != nil || !info.Adopted || !info.ReadOnly {
		s.Fatalf("the reader is %+v, %v", info, err)
	}
	return info
}

func TestSnapshotStaysUntilItsLastReaderGoes(t *testing.T) {
	s := newSite(t)
	content := files{"large": strings.Repeat("x", wire.MaxInlineBytes+1)}
	s.create(s.name, content)
	snapshot := s.snapshot(s.name, "")
	s.reader(s.name+"-a", snapshot)
	last := s.reader(s.name+"-b", snapshot)
	removed := s.remove(s.name)
	treetest.Must(t, s.RemoveSnapshot(t.Context(), snapshot.ID), s.RemoveSnapshot(t.Context(), snapshot.ID))

	s.expectSnapshots()
	s.reader(last.Name, snapshot) // a repeated call
	for _, late := range []volume.Spec{readerSpec(s.name+"-c", snapshot), cloneSpec(s.name+"-c", volume.Source{Snapshot: snapshot.ID})} {
		_, err := s.Create(t.Context(), late)
		expectError(t, err, volume.ErrNotFound)
	}
	treetest.Must(t, s.Remove(t.Context(), s.name+"-a"))
	s.awaitGone(removed + "/large")
	clustertest.Expect(t, clustertest.MountSubdir(t, clustertest.Root(t)+last.Path), content)
	_, err := s.Create(t.Context(), cloneSpec(s.name+"-d", volume.Source{Volume: last.Name}))
	treetest.Must(t, err)
	clustertest.Expect(t, s.path(s.name+"-d"), content)

	treetest.Must(t, s.Remove(t.Context(), last.Name))
	s.awaitGone(removed)
	s.expectEntries(s.name + "-d")
	if marks := s.entries(".deleted."); len(marks) > 0 {
		t.Errorf("%q is left", marks)
	}
}

func TestSnapshotGoesAfterACrashInTheRemovalOfItsReader(t *testing.T) {
	s := newSite(t)
	dir := s.create(s.name, nil)
	snapshot := s.snapshot(s.name, "")
	reader := s.reader(s.name+"2", snapshot)
	treetest.Must(t, s.RemoveSnapshot(t.Context(), snapshot.ID))
	s.tidy()
	s.expectSnapshotNames(dir, snapshot.Name)

	s.writeBeside(nil)
	treetest.Must(t, os.Remove(s.path(reader.Name)))
	s.tidy()
	s.expectSnapshotNames(dir)
}

func TestKeyOfASnapshotReachesNoLiveFileAndNoOtherSnapshot(t *testing.T) {
	s := newSite(t)
	dir := s.create(s.name, files{"file": "old"})
	own, other := s.snapshot(s.name, ""), s.snapshot(s.name, "other")
	reader := s.reader(s.name+"2", own)
	c, k := s.tenant(reader.Name).Client, &client.Caller{}
	root := s.inode(dir)

	_, err := c.Lookup(k, c.Root(), "file")
	treetest.Must(t, err)
	for _, query := range []client.SnapshotQuery{{}, {Dir: root}, {Dir: root, Name: other.Name}} {
		_, err = c.FindSnapshots(k, query)
		expectError(t, err, syscall.EACCES)
	}
	_, err = c.Getxattr(k, c.Root(), wire.SnapChangedXattr+other.ID[strings.LastIndex(other.ID, "/")+1:])
	expectError(t, err, syscall.ESTALE) // as for any read of a snapshot that a rank refuses
	expectError(t, c.SetRoot(k, s.reader(s.name+"3", other).Path), syscall.EACCES)

	// A client whose root is not the snapshot leaves the refusals to the rank.
	config, err := s.Config(t.Context(), reader.Name, "")
	treetest.Must(t, err)
	plain, mons, err := mount.DialClient(t.Context(), clustertest.Env(t, config), "test")
	treetest.Must(t, err)
	defer mons.Close()
	_, err = plain.Lookup(k, wire.RootIno, "volumes")
	expectError(t, err, syscall.EACCES)
	_, err = plain.Lookup(k, s.inode(dir+"/file"), ".")
	expectError(t, err, syscall.ESTALE)
	_, err = plain.Lookup(k, client.SnapDir(root), other.Name)
	expectError(t, err, syscall.EACCES)
	treetest.Must(t, plain.Close(t.Context()))
}
