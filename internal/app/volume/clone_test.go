package volume_test

import (
	"fmt"
	"os"
	"slices"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func (s site) expectEntries(want ...string) {
	s.Helper()
	if got := s.entries(s.name); !slices.Equal(got, want) {
		s.Errorf("/volumes holds %q, want %q", got, want)
	}
}

func (s site) expectSnapshotNames(dir string, want ...string) {
	s.Helper()
	entries, err := os.ReadDir(dir + "/.snap")
	if err != nil || !slices.EqualFunc(entries, want, func(e os.DirEntry, name string) bool { return e.Name() == name }) {
		s.Errorf("the snapshots are %v, %v; want %q", entries, err, want)
	}
}

func TestCloneOfAVolumeEqualsItAndLeavesNothingBehind(t *testing.T) {
	s := newSite(t)
	source := s.create(s.name, files{"tree/": ""}) // the clone's root also has an xattr that names its source
	treetest.Fill(t, source+"/tree")
	info, err := s.Create(t.Context(), cloneSpec(s.name+"2", volume.Source{Volume: s.name}))
	if err != nil || info.Size != size {
		t.Fatalf("the clone is %+v, %v", info, err)
	}

	treetest.Same(t, source+"/tree", s.path(info.Name)+"/tree")
	s.expectEntries(s.name, info.Name)
	s.expectSnapshotNames(source)
}

func TestCloneNeverOverwritesAVolume(t *testing.T) {
	s := newSite(t)
	s.create(s.name, files{"file": "source"})
	plain, cloned := s.name+"-plain", s.name+"-clone"
	s.create(plain, files{"file": "work"})
	_, err := s.Create(t.Context(), cloneSpec(cloned, volume.Source{Volume: s.name}))
	treetest.Must(t, err)
	clustertest.Write(t, s.path(cloned), files{"file": "work"})

	_, err = s.Create(t.Context(), cloneSpec(cloned, volume.Source{Volume: s.name}))
	treetest.Must(t, err)
	_, err = s.Create(t.Context(), cloneSpec(cloned, volume.Source{Volume: plain}))
	expectError(t, err, volume.ErrExists)
	_, err = s.Create(t.Context(), cloneSpec(plain, volume.Source{Volume: s.name}))
	expectError(t, err, volume.ErrExists)
	clustertest.Expect(t, s.path(cloned), files{"file": "work"})
	clustertest.Expect(t, s.path(plain), files{"file": "work"})
}

func TestFailedCloneLeavesNoVolume(t *testing.T) {
	s := newSite(t)
	source := s.create(s.name, files{"a/b/c/d/e/f/file": "12345"})
	s.awaitUsage(s.name, 5, 8)
	for want, bad := range map[error]volume.Spec{
		volume.ErrTooSmall: {Size: 4, Source: volume.Source{Volume: s.name}},
		volume.ErrNotFound: {Size: size, Source: volume.Source{Snapshot: s.name + "/1/1"}},
		volume.ErrInvalid:  {Size: size, Source: volume.Source{Volume: ".."}},
		syscall.EDQUOT:     {Size: size, Source: volume.Source{Volume: s.name}, MaxFiles: new(uint64(3))},
	} {
		bad.Name = s.name + "2"
		_, err := s.Create(t.Context(), bad)
		expectError(t, err, want)
		s.expectEntries(s.name)
		s.expectSnapshotNames(source)
	}
}

func TestCloneAfterACrashDiscardsTheEarlierAttempt(t *testing.T) {
	s := newSite(t)
	s.create(s.name, files{"file": "whole"})
	name := s.name + "2"
	s.writeBeside(files{".clone." + name + "/0123456789abcdef/partial": "half"})
	_, err := s.Create(t.Context(), cloneSpec(name, volume.Source{Volume: s.name}))
	treetest.Must(t, err)

	clustertest.Expect(t, s.path(name), files{"file": "whole"})
	s.expectEntries(s.name, name)
	testkit.Await(t, "the attempt is deleted", func() bool { return len(s.entries(".removed.clone.")) == 0 })
}

func (s site) tidy() {
	s.Helper()
	if cloning, err := s.Tidy(s.Context()); cloning || err != nil {
		s.Fatalf("tidying gives %v, %v", cloning, err)
	}
}

func TestCloneLeavesTheSnapshotsOfUsersAlone(t *testing.T) {
	s := newSite(t)
	source, name := s.create(s.name, files{"file": "old"}), s.name+"2"
	clustertest.Snapshot(t, source, "clone-"+name)
	clustertest.Write(t, source, files{"file": "new"})
	_, err := s.Create(t.Context(), cloneSpec(name, volume.Source{Volume: s.name}))
	treetest.Must(t, err)

	clustertest.Expect(t, s.path(name), files{"file": "new"})
	s.expectSnapshotNames(source, "clone-"+name)
}

func TestAbandonedCloneIsDiscardedWithItsSnapshot(t *testing.T) {
	s := newSite(t)
	source, name := s.create(s.name, nil), s.name+"2"
	s.writeBeside(files{fmt.Sprintf(".clone.%s/0123456789abcdef-%x/partial", name, uint64(s.inode(source))): "half"})
	clustertest.Snapshot(t, source, "clone-"+name+"-0123456789abcdef")
	clustertest.Snapshot(t, source, "clone-"+name)
	s.tidy()

	s.expectEntries(s.name)
	s.expectSnapshotNames(source, "clone-"+name)
}

// Backup tools ask for exactly the size that a snapshot reports.
func TestFullVolumeRestoresAtTheSizeOfItsSnapshot(t *testing.T) {
	s := newSite(t)
	dir := s.create(s.name, files{"a": "12345", "b/": ""})
	treetest.Must(t, os.Link(dir+"/a", dir+"/b/a"), syscall.Setxattr(dir+"/a", "user.a", []byte("1234"), 0))
	s.awaitUsage(s.name, 15, 4)
	_, err := s.Resize(t.Context(), s.name, 15, new(uint64(4)))
	treetest.Must(t, err, syscall.Setxattr(dir, wire.QuotaBytesXattr, []byte("14"), 0)) // as if writers had overshot
	snapshot := s.snapshot(s.name, "")
	_, err = s.Resize(t.Context(), s.name, size, nil)
	treetest.Must(t, err)
	if got := s.snapshot(s.name, "").Size; got != 14 {
		t.Fatalf("the snapshot reports %d bytes", got)
	}

	for i, files := range []uint64{4, 0} {
		restore := volume.Spec{Name: fmt.Sprint(s.name, i), Size: snapshot.Size, MaxFiles: &files, Source: volume.Source{Snapshot: snapshot.ID}}
		info, err := s.Create(t.Context(), restore)
		if err != nil || info.Size != 14 || info.MaxFiles != files {
			t.Fatalf("the restored volume is %+v, %v", info, err)
		}
		treetest.Same(t, dir+"/b", s.path(info.Name)+"/b")
	}
}
