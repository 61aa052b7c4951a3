package snapsync

import (
	"cmp"
	"context"
	"os"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func mustRestore(t *testing.T, path string) Restored {
	t.Helper()
	r, err := newCopier(t).Restore(t.Context(), path)
	treetest.Must(t, err)
	return r
}

func TestRestoreBringsBackEveryKindOfInodeAndCanBeUndone(t *testing.T) {
	dir := clustertest.Dir(t)
	treetest.Fill(t, dir)
	snapshot := clustertest.Snapshot(t, dir, "s")
	disturb(t, dir)
	disturbed := treetest.Describe(t, dir)

	r := mustRestore(t, snapshot)
	treetest.Same(t, snapshot, dir)

	mustRestore(t, r.Before)
	if got := treetest.Describe(t, dir); !slices.Equal(got, disturbed) {
		t.Errorf("after the undo it holds\n%q, want\n%q", got, disturbed)
	}
}

func TestRestoreOfASubdirectoryChangesNothingBesideIt(t *testing.T) {
	dir := newTree(t, files{"work/file": "old", "work/moved": "old", "work2/file": "old"})
	snapshot := clustertest.Snapshot(t, dir, "s")
	treetest.Must(t, os.Rename(dir+"/work/moved", dir+"/moved"))
	clustertest.Write(t, dir, files{"work/file": "new", "moved": "new", "work2/file": "new", "added": "new"})
	mustRestore(t, snapshot+"/work")

	clustertest.Expect(t, dir, files{"work/file": "old", "work/moved": "old", "moved": "new", "work2/file": "new", "added": "new"})
}

func TestRestoreRecreatesADeletedSubdirectory(t *testing.T) {
	dir := newTree(t, files{"home/work/file": "old"})
	snapshot := clustertest.Snapshot(t, dir, "s")
	treetest.Must(t, os.RemoveAll(dir+"/home/work"))
	mustRestore(t, snapshot+"/home/work")

	treetest.Same(t, snapshot+"/home/work", dir+"/home/work")
}

func TestRestoreWritesThroughNoSymlinkInTheLiveTree(t *testing.T) {
	outside := newTree(t, files{"sub/file": "private"})
	content := files{"dir/sub/file": "old", "file": "old"}
	dir := newTree(t, content)
	snapshot := clustertest.Snapshot(t, dir, "s")
	treetest.Must(t, os.RemoveAll(dir+"/dir"), os.Remove(dir+"/file"))
	clustertest.Write(t, dir, files{"dir": "-> " + outside, "file": "-> " + outside + "/sub/file", "added": "-> " + outside})
	for _, below := range []string{"/dir", "/dir/sub"} {
		_, err := newCopier(t).Restore(t.Context(), snapshot+below)
		errtest.Contains(t, err, "is no longer a directory")
	}
	mustRestore(t, snapshot)

	clustertest.Expect(t, dir, content)
	clustertest.Expect(t, outside, files{"sub/file": "private"})
}

func TestRestoreRefusesWhatIsNoDirectoryInASnapshot(t *testing.T) {
	dir := newTree(t, earlier)
	snapshot := clustertest.Snapshot(t, dir, "s")
	rework(t, dir)
	local := t.TempDir()
	clustertest.Write(t, local, files{".snap/s/file": "old", "file": "new"})
	for path, want := range map[string]string{
		dir:                    "is not in a snapshot",
		dir + "/.snap":         "is not in a snapshot",
		local + "/.snap/s":     "is not in a snapshot",
		dir + "/.snap/missing": "no such file",
		snapshot + "/changed":  "is not a directory",
	} {
		_, err := newCopier(t).Restore(t.Context(), path)
		errtest.Contains(t, err, want)
	}

	clustertest.Expect(t, dir, later)
	expectSnapshots(t, dir, "s")
}

func TestRestoreThatWouldStopHalfwayChangesNothing(t *testing.T) {
	for want, obstruct := range map[string]func(*testing.T, string){
		"it has snapshots": func(t *testing.T, dir string) { clustertest.Snapshot(t, dir+"/added", "inner") },
		"it is immutable":  func(t *testing.T, dir string) { clustertest.SetFlags(t, dir+"/changed", wire.InodeImmutable) },
		"append-only":      func(t *testing.T, dir string) { clustertest.SetFlags(t, dir+"/added", wire.InodeAppendOnly) },
	} {
		t.Run(want, func(t *testing.T) {
			dir := newTree(t, earlier)
			snapshot := clustertest.Snapshot(t, dir, "s")
			rework(t, dir)
			obstruct(t, dir)
			_, err := newCopier(t).Restore(t.Context(), snapshot)

			errtest.Contains(t, err, want)
			clustertest.Expect(t, dir, later)
			expectSnapshots(t, dir, "s")
		})
	}
}

func TestInterruptedRestoreLosesNothingAndIsCompletedByTheNext(t *testing.T) {
	dir := newTree(t, earlier)
	snapshot := clustertest.Snapshot(t, dir, "s")
	rework(t, dir)
	former := "" // the first snapshot that an interrupted restore has left
	interruptEverLater(t, func(ctx context.Context) error {
		r, err := newCopier(t).Restore(ctx, snapshot)
		if err != nil && r.Before != "" {
			errtest.Contains(t, err, r.Before)
			former = cmp.Or(former, r.Before)
		}
		return err
	}, func() {
		clustertest.Expect(t, cmp.Or(former, dir), later)
	})

	if former == "" {
		t.Error("no restore was interrupted after it had begun to change the tree")
	}
	treetest.Same(t, snapshot, dir)
}

func TestRestoreCopiesAFileThatCannotBeRenamedAcrossAQuota(t *testing.T) {
	content := files{"file": "data", "limited/": ""}
	dir := newTree(t, content)
	snapshot := clustertest.Snapshot(t, dir, "s")
	treetest.Must(t, os.Rename(dir+"/file", dir+"/limited/file"))
	setQuota(t, dir+"/limited", wire.QuotaFilesXattr, "100")
	r := mustRestore(t, snapshot)

	clustertest.Expect(t, dir, content)
	clustertest.Expect(t, r.Before, files{"limited/file": "data"})
	expectSnapshots(t, dir, "s", "before-restore-")
}
