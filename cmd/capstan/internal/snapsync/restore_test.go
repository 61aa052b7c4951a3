package snapsync

import (
	"cmp"
	"context"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/internal/app/snapdiff"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func mustRestore(t *testing.T, path string) Restored {
	t.Helper()
	r, err := newCopier(t).Restore(t.Context(), path, RestoreOptions{})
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
	treetest.Equal(t, treetest.Describe(t, dir), disturbed)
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
		_, err := newCopier(t).Restore(t.Context(), snapshot+below, RestoreOptions{})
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
		_, err := newCopier(t).Restore(t.Context(), path, RestoreOptions{})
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
			_, err := newCopier(t).Restore(t.Context(), snapshot, RestoreOptions{})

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
		r, err := newCopier(t).Restore(ctx, snapshot, RestoreOptions{})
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

func TestRestoreChangesNoLinkOutsideItsDirectory(t *testing.T) {
	top := newTree(t, files{"work/data": "monday", "work/mode": "same", "kept/": ""})
	treetest.Must(t, os.Link(top+"/work/data", top+"/work/second"))
	snapshot := clustertest.Snapshot(t, top+"/work", "s")
	clustertest.Write(t, top, files{"work/data": "tuesday"})
	treetest.Must(t, os.Chmod(top+"/work/mode", 0o600), os.Link(top+"/work/data", top+"/kept/data"), os.Link(top+"/work/mode", top+"/kept/mode"))
	mustRestore(t, snapshot)

	treetest.Same(t, snapshot, top+"/work")
	clustertest.Expect(t, top+"/kept", files{"data": "tuesday", "mode": "same"})
	if info, err := os.Stat(top + "/kept/mode"); err != nil || info.Mode() != 0o600 {
		t.Errorf("the link outside is %v, %v", info.Mode(), err)
	}
}

func TestRestoreAndCloneFollowNoLinkInTheSnapshot(t *testing.T) {
	victim := newTree(t, files{"file": "old"})
	theirs := clustertest.Snapshot(t, victim, "s")
	clustertest.Write(t, victim, files{"file": "new"})
	link := clustertest.Snapshot(t, newTree(t, files{"work": "-> " + theirs}), "s") + "/work"
	for _, path := range []string{link, link + "/", link + "/."} {
		_, err := newCopier(t).Restore(t.Context(), path, RestoreOptions{})
		errtest.Contains(t, err, "symbolic link")
	}
	_, err := Clone(t.Context(), clustertest.Session(t, clustertest.Admin(t)), link, clustertest.Dir(t)+"/clone")
	errtest.Contains(t, err, "symbolic link")
	clustertest.Expect(t, victim, files{"file": "new"})
}

func TestRestoreWorksAtTheLimitsOfAQuotaAbove(t *testing.T) {
	large := strings.Repeat("x", 100_000)
	content := files{"a": large, "b": "", "dir/file": large, "linked": large}
	top := clustertest.Dir(t)
	dir := top + "/home"
	clustertest.Write(t, dir, content)
	treetest.Must(t, os.Link(dir+"/linked", dir+"/second"))
	snapshot := clustertest.Snapshot(t, dir, "s")
	treetest.Must(t, os.Rename(dir+"/dir", dir+"/moved"))
	clustertest.Write(t, dir, files{"a": "", "b": large, "linked": strings.ToUpper(large)})
	setQuota(t, top, wire.QuotaBytesXattr, "300000")
	setQuota(t, top, wire.QuotaFilesXattr, "8")
	mustRestore(t, snapshot)
	treetest.Same(t, snapshot, dir)
}

func TestRestoreThatCannotFitLeavesNothingBehind(t *testing.T) {
	top := newTree(t, files{"home/gone/a": "1", "home/gone/b": "2", "home/file": "old"})
	snapshot := clustertest.Snapshot(t, top+"/home", "s")
	treetest.Must(t, os.RemoveAll(top+"/home/gone"))
	clustertest.Write(t, top, files{"home/file": "new", "home/work": "new"})
	setQuota(t, top, wire.QuotaFilesXattr, "5")
	for _, path := range []string{snapshot, snapshot + "/gone"} {
		_, err := newCopier(t).Restore(t.Context(), path, RestoreOptions{NoBackup: true})
		errtest.Contains(t, err, "exceeds the quota of")
	}
	clustertest.Expect(t, top, files{"home/file": "new", "home/work": "new"})
	expectSnapshots(t, top+"/home", "s")
}

func TestRestoreCountsHardLinksAgainstAQuota(t *testing.T) {
	large := strings.Repeat("x", 100_000)
	for name, c := range map[string]struct {
		change func(t *testing.T, top string)
		fits   bool
	}{
		"a deleted file had two names": {change: func(t *testing.T, top string) {
			treetest.Must(t, os.Remove(top+"/home/a"), os.Remove(top+"/home/sub/b"))
			clustertest.Write(t, top, files{"outside": large})
		}},
		"a changed file keeps a name outside": {change: func(t *testing.T, top string) {
			clustertest.Write(t, top, files{"home/a": strings.ToUpper(large)})
			treetest.Must(t, os.Link(top+"/home/a", top+"/outside"))
		}},
		"a new file keeps a name outside": {change: func(t *testing.T, top string) {
			treetest.Must(t, os.Remove(top+"/home/single"))
			clustertest.Write(t, top, files{"home/new": large})
			treetest.Must(t, os.Link(top+"/home/new", top+"/outside"))
		}},
		"a deleted file has a name outside": {change: func(t *testing.T, top string) {
			treetest.Must(t, os.Remove(top+"/home/shared"))
		}},
		"a new file loses both names": {fits: true, change: func(t *testing.T, top string) {
			treetest.Must(t, os.Remove(top+"/home/a"), os.Remove(top+"/home/sub/b"))
			clustertest.Write(t, top, files{"home/new": large})
			treetest.Must(t, os.Link(top+"/home/new", top+"/home/newer"))
		}},
		"a name was moved out": {fits: true, change: func(t *testing.T, top string) {
			treetest.Must(t, os.Rename(top+"/home/a", top+"/outside"))
		}},
		"the first name returns": {fits: true, change: func(t *testing.T, top string) {
			treetest.Must(t, os.Remove(top+"/home/a"))
		}},
		"the second name returns": {fits: true, change: func(t *testing.T, top string) {
			treetest.Must(t, os.Remove(top+"/home/sub/b"))
		}},
	} {
		t.Run(name, func(t *testing.T) {
			top := newTree(t, files{"home/a": large, "home/single": large, "home/shared": large, "home/sub/": ""})
			dir := top + "/home"
			treetest.Must(t, os.Link(dir+"/a", dir+"/sub/b"), os.Link(dir+"/shared", top+"/shared"))
			snapshot := clustertest.Snapshot(t, dir, "s")
			c.change(t, top)
			setQuota(t, top, wire.QuotaBytesXattr, "350000")
			changed := treetest.Describe(t, dir)
			_, err := newCopier(t).Restore(t.Context(), snapshot, RestoreOptions{})

			if c.fits {
				treetest.Must(t, err)
				treetest.Same(t, snapshot, dir)
				return
			}
			errtest.Contains(t, err, "exceeds the quota of")
			treetest.Equal(t, treetest.Describe(t, dir), changed)
		})
	}
}

func TestDryRunOfARestoreOnlyListsTheChanges(t *testing.T) {
	dir := newTree(t, earlier)
	snapshot := clustertest.Snapshot(t, dir, "s")
	rework(t, dir)
	for below, want := range map[string][]string{
		"":      {"added gone/", "added gone/file", "modified ./", "modified changed", "removed added/", "removed added/file", "renamed renamed -> dir/"},
		"/gone": {"added ./", "added file"},
	} {
		var got []string
		_, err := newCopier(t).Restore(t.Context(), snapshot+below, RestoreOptions{DryRun: func(c snapdiff.Change) {
			got = append(got, strings.Join(strings.Fields(c.String()), " "))
		}})
		slices.Sort(got)
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("got %q, %v; want %q", got, err, want)
		}
	}
	clustertest.Expect(t, dir, later)
	expectSnapshots(t, dir, "s")
}
