package volume_test

import (
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/volume"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// snapshot takes one whose name begins with that of the site.
func (s site) snapshot(volumeName, suffix string) volume.Snapshot {
	s.Helper()
	snapshot, err := s.TakeSnapshot(s.Context(), volumeName, s.name+suffix)
	treetest.Must(s, err)
	return snapshot
}

func (s site) expectSnapshots(want ...volume.Snapshot) {
	s.Helper()
	got, err := s.Snapshots(s.Context(), volume.SnapshotFilter{})
	got = slices.DeleteFunc(got, func(other volume.Snapshot) bool { return !strings.HasPrefix(other.Volume, s.name) })
	if err != nil || !slices.EqualFunc(got, want, func(a, b volume.Snapshot) bool { return a.ID == b.ID }) {
		s.Errorf("the snapshots are %+v, %v; want %+v", got, err, want)
	}
}

func TestRepeatedSnapshotKeepsItsFirstContent(t *testing.T) {
	s := newSite(t)
	dir := s.create(s.name, files{"file": "first"})
	s.create(s.name+"2", nil)
	first := s.snapshot(s.name, "")
	clustertest.Write(t, dir, files{"file": "second"})
	s.expectSnapshots(s.snapshot(s.name, ""))
	_, err := s.TakeSnapshot(t.Context(), s.name+"2", s.name)
	expectError(t, err, volume.ErrExists)

	s.expectSnapshots(first)
	clustertest.Expect(t, dir+"/.snap/"+first.Name, files{"file": "first"})
}

func TestSnapshotOutlivesItsVolume(t *testing.T) {
	s := newSite(t)
	content := files{"small": "data", "large": strings.Repeat("x", wire.MaxInlineBytes+1)}
	s.create(s.name, content)
	snapshot := s.snapshot(s.name, "")
	removed := s.remove(s.name)
	s.create(s.name, files{"small": "of the next volume"})
	s.awaitGone(removed + "/small")
	s.awaitGone(removed + "/large")
	s.expectSnapshots(snapshot)
	_, err := s.Create(t.Context(), cloneSpec(s.name+"2", volume.Source{Snapshot: snapshot.ID}))
	treetest.Must(t, err, s.RemoveSnapshot(t.Context(), snapshot.ID))
	s.awaitGone(removed)

	s.expectSnapshots()
	clustertest.Remount(t)
	clustertest.Expect(t, s.path(s.name+"2"), content)
	clustertest.Expect(t, s.path(s.name), files{"small": "of the next volume"})
}

// An orchestrator repeats deletions, perhaps after the name was used again.
func TestRemoveSnapshotDeletesOnlyThatID(t *testing.T) {
	s := newSite(t)
	dir := s.create(s.name, nil)
	own := clustertest.Snapshot(t, dir, "own")
	stale := s.snapshot(s.name, "")
	treetest.Must(t, s.RemoveSnapshot(t.Context(), stale.ID))
	s.expectSnapshots()
	current := s.snapshot(s.name, "")
	for _, id := range []string{stale.ID, "", s.name, current.ID + "0", "x" + current.ID, "../" + current.ID} {
		treetest.Must(t, s.RemoveSnapshot(t.Context(), id))
	}

	s.expectSnapshots(current)
	if _, err := os.Stat(own); err != nil {
		t.Errorf("the tenant's own snapshot: %v", err)
	}
}
