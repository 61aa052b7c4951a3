package snapsync

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/base/mirrorname"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// newMirror returns one from a new directory with that content to one that does not exist yet.
func newMirror(t *testing.T, content files) *Mirror {
	t.Helper()
	return &Mirror{Copier: newCopier(t), Source: newTree(t, content), Target: clustertest.Dir(t) + "/target", Keep: 2, KeepIsDefault: true}
}

func mustRound(t *testing.T, m *Mirror) Status {
	t.Helper()
	s, err := m.Round(t.Context())
	treetest.Must(t, err)
	return s
}

func expectRefusal(t *testing.T, m *Mirror, reason string) {
	t.Helper()
	_, err := m.Round(t.Context())
	errtest.Contains(t, err, reason)
}

func TestEachRoundMakesTheTargetEqualToTheSource(t *testing.T) {
	m := newMirror(t, nil)
	treetest.Fill(t, m.Source)
	first := mustRound(t, m)
	treetest.Same(t, m.Source, m.Target)
	disturb(t, m.Source)
	second := mustRound(t, m)

	treetest.Same(t, m.Source, m.Target)
	treetest.Same(t, m.Source, second.Snapshot)
	if first.Bytes < 2<<20 || second.Bytes > 1<<20 {
		t.Errorf("the rounds have written %d and %d bytes", first.Bytes, second.Bytes)
	}
}

func TestMirrorDeletesOnlyItsOwnOldSnapshots(t *testing.T) {
	m := newMirror(t, earlier)
	other := &Mirror{Copier: m.Copier, Source: m.Source, Target: m.Target + "2", Keep: 1, KeepIsDefault: true}
	mustRound(t, m)
	mustRound(t, other)
	clustertest.Snapshot(t, m.Source, "mirror-by-hand")
	clustertest.Snapshot(t, m.Target, "mirror-by-hand")
	second := mustRound(t, m)
	rework(t, m.Source)
	third := mustRound(t, m)
	mustRound(t, other) // it needs its snapshot of the source

	expectSnapshots(t, m.Source, "mirror-by-hand", "mirror-", "mirror-")
	expectSnapshots(t, m.Target, "mirror-by-hand", "mirror-", "mirror-")
	clustertest.Expect(t, second.Snapshot, earlier)
	clustertest.Expect(t, third.Snapshot, later)
}

func TestMirrorRefusesATargetWithOtherData(t *testing.T) {
	m := newMirror(t, earlier)
	clustertest.Write(t, m.Target, files{"changed": "work"})
	expectRefusal(t, m, "is not empty")
	clustertest.Expect(t, m.Target, files{"changed": "work"})
	expectSnapshots(t, m.Source)

	m.Target += "2"
	mustRound(t, m)
	m.Source = newTree(t, later)
	expectRefusal(t, m, "is no mirror of")
	clustertest.Expect(t, m.Target, earlier)
}

// If its file system is not mounted, the source is an empty local directory.
func TestMirrorRefusesASourceThatIsNotMounted(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	m.Source = t.TempDir()
	expectRefusal(t, m, "is not in a Capstan mount")

	clustertest.Expect(t, m.Target, earlier)
	if _, err := m.Status(); err != nil {
		t.Errorf("the status needs the source: %v", err)
	}
}

func TestMirrorRefusesATargetInsideItsSource(t *testing.T) {
	content := files{"sub/empty/": ""}
	m := newMirror(t, content)
	aliases := newTree(t, files{"link": "-> " + m.Source + "/sub"})
	for _, m.Target = range []string{m.Source, m.Source + "/new", m.Source + "/sub/empty", aliases + "/link/new"} {
		expectRefusal(t, m, "lies inside it")
	}
	clustertest.Expect(t, m.Source, content)
}

// A mount of a subdirectory hides that the source is above it.
func TestMirrorRefusesAMountOfADirectoryInItsSource(t *testing.T) {
	m := newMirror(t, files{"sub/": ""})
	m.Target = clustertest.MountSubdir(t, m.Source+"/sub")
	expectRefusal(t, m, "lies inside it")
}

func TestMirrorRefusesToGuessWithoutTheCommonSnapshot(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	common, err := List(m.Source, "")
	treetest.Must(t, err, os.Remove(common[0].Path))
	rework(t, m.Source)
	expectRefusal(t, m, "was deleted from the source")

	clustertest.Expect(t, m.Target, earlier)

	m.Overwrite = true
	s := mustRound(t, m)
	clustertest.Expect(t, m.Target, later)
	clustertest.Expect(t, s.UndoneIn, earlier)
}

func TestOnlyOneMirrorWritesToATarget(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	rework(t, m.Source)
	target, err := openLive(m.Target)
	treetest.Must(t, err)
	defer target.close()
	lock, err := target.lock()
	treetest.Must(t, err)
	expectRefusal(t, m, "another mirror is writing")
	clustertest.Expect(t, m.Target, earlier)

	lock.Close()
	mustRound(t, m)
	clustertest.Expect(t, m.Target, later)
}

func TestInterruptedRoundsLeaveOnlyWholeSnapshotsAndResume(t *testing.T) {
	m := newMirror(t, earlier)
	round := func(ctx context.Context) error {
		_, err := m.Round(ctx)
		return err
	}
	wholeSnapshots := func() {
		list, err := List(m.Target, "mirror-")
		treetest.Must(t, err)
		for _, s := range history(list).received("") {
			clustertest.Expect(t, s.Path, earlier)
		}
	}
	interruptEverLater(t, round, wholeSnapshots)
	treetest.Same(t, m.Source, m.Target)
	rework(t, m.Source)
	interruptEverLater(t, round, wholeSnapshots)

	treetest.Same(t, m.Source, m.Target)
	expectSnapshots(t, m.Source, "mirror-")
}

func TestMirrorFollowsNoSymlink(t *testing.T) {
	outside := newTree(t, files{"file": "private"})
	m := newMirror(t, files{"name": "-> " + outside})
	mustRound(t, m)
	clustertest.Expect(t, m.Target, files{"name": "-> " + outside})
	treetest.Must(t, os.Remove(m.Source+"/name"))
	clustertest.Write(t, m.Source, files{"name/file": "new"})
	mustRound(t, m)

	clustertest.Expect(t, m.Target, files{"name/file": "new"})
	clustertest.Expect(t, outside, files{"file": "private"})
}

func TestRoundThatCannotCopyEverythingFails(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	clustertest.Write(t, m.Source, files{"a/b/c/d/e/f/g/h/file": "data"})
	setQuota(t, filepath.Dir(m.Target), wire.QuotaFilesXattr, "12")
	var failure error
	m.OnFailure = func(_ string, err error) { failure = err }
	if _, err := m.Round(t.Context()); err == nil || !errors.Is(failure, syscall.EDQUOT) {
		t.Errorf("the round returned %v, and reported %v", err, failure)
	}

	setQuota(t, filepath.Dir(m.Target), wire.QuotaFilesXattr, "0")
	mustRound(t, m)
	treetest.Same(t, m.Source, m.Target)
}

func expectIncomplete(t *testing.T, m *Mirror, lacks ...string) Status {
	t.Helper()
	s, err := m.Round(t.Context())
	status, statusErr := m.Status()
	if !errors.Is(err, ErrIncomplete) || statusErr != nil || !slices.Equal(s.Lacks, lacks) || !slices.Equal(status.Lacks, lacks) {
		t.Fatalf("the round has %q, %v, and the status %q, %v; want %q", s.Lacks, err, status.Lacks, statusErr, lacks)
	}
	return s
}

func TestWhatARoundLacksIsNamedAndTriedAgain(t *testing.T) {
	m := newMirror(t, files{"a/stuck/file": "1", "a/file": "1", "b": "1"})
	m.Keep = 1
	complete := mustRound(t, m)
	mine := clustertest.Snapshot(t, m.Target+"/a/stuck", "mine")
	treetest.Must(t, os.RemoveAll(m.Source+"/a/stuck"))
	clustertest.Write(t, m.Source, files{"a/stuck": "now a file", "b": "2"})
	expectIncomplete(t, m, "a/stuck/")

	treetest.Must(t, os.Rename(m.Source+"/a", m.Source+"/moved"))
	clustertest.Write(t, m.Source, files{"b": "3"})
	s := expectIncomplete(t, m, "moved/stuck/")
	clustertest.Expect(t, s.Snapshot, files{"moved/stuck/": "", "moved/file": "1", "b": "3"})
	clustertest.Expect(t, complete.Snapshot, files{"a/stuck/file": "1", "a/file": "1", "b": "1"})

	treetest.Must(t, os.Remove(strings.Replace(mine, "/a/", "/moved/", 1)))
	if s := mustRound(t, m); s.UndoneIn != "" {
		t.Errorf("it has undone its own work: %+v", s)
	}
	treetest.Same(t, m.Source, m.Target)
	expectSnapshots(t, m.Target, "mirror-")
}

func TestRenamesAndLinksCopyNoData(t *testing.T) {
	large := strings.Repeat("x", 1<<20)
	m := newMirror(t, files{"home/limited/dir/large": large, "home/limited/b": large, "top": large})
	setQuota(t, m.Source+"/home/limited", wire.QuotaBytesXattr, "1G")
	mustRound(t, m)
	limited := m.Source + "/home/limited"
	treetest.Must(t, os.Rename(limited+"/dir", limited+"/other"), os.Rename(m.Source+"/home", m.Source+"/homes"),
		os.Link(m.Source+"/top", m.Source+"/a"), os.Link(m.Source+"/top", m.Source+"/z"))
	if s := mustRound(t, m); s.Bytes > 0 {
		t.Errorf("it has written %d bytes", s.Bytes)
	}
	treetest.Same(t, m.Source, m.Target)
}

func TestANameThatIsMovedInFromOutsideJoinsItsLinks(t *testing.T) {
	m := newMirror(t, files{"calm/other": ""})
	outside := newTree(t, files{"file": "data"}) + "/file"
	treetest.Must(t, os.Link(outside, m.Source+"/calm/link"))
	mustRound(t, m)
	treetest.Must(t, os.Rename(outside, m.Source+"/new"))
	mustRound(t, m)
	link, linkErr := os.Stat(m.Target + "/calm/link")
	moved, movedErr := os.Stat(m.Target + "/new")
	treetest.Must(t, linkErr, movedErr)
	if !os.SameFile(link, moved) {
		t.Error("the target has two files")
	}
}

// The round does not visit calm/link, so it must not rely on meeting both names of the target's file.
func TestANameThatAnIdenticalFileTakesLeavesItsLinks(t *testing.T) {
	m := newMirror(t, files{"calm/link": "data", "busy/other": ""})
	outside := newTree(t, files{"dir/name": "data"})
	then := time.Unix(1e9, 0)
	treetest.Must(t, os.Link(m.Source+"/calm/link", m.Source+"/busy/name"), os.Link(outside+"/dir/name", outside+"/link"),
		os.Chtimes(m.Source+"/calm/link", then, then), os.Chtimes(outside+"/link", then, then))
	mustRound(t, m)
	treetest.Must(t, os.Rename(m.Source+"/busy", outside+"/gone"), os.Rename(outside+"/dir", m.Source+"/busy"))
	mustRound(t, m)
	link, linkErr := os.Stat(m.Target + "/calm/link")
	name, nameErr := os.Stat(m.Target + "/busy/name")
	treetest.Must(t, linkErr, nameErr)
	if os.SameFile(link, name) {
		t.Error("two files of the source are one in the target")
	}
}

func TestMirrorReplacesLargeXattrs(t *testing.T) {
	m := newMirror(t, files{"file": ""})
	for _, prefix := range []string{"user.z", "user.a"} {
		for i := range 3 {
			if err := unix.Removexattr(m.Source+"/file", fmt.Sprint("user.z", i)); err != nil && prefix == "user.a" {
				t.Fatal(err)
			}
			setQuota(t, m.Source+"/file", fmt.Sprint(prefix, i), strings.Repeat("x", 60_000))
		}
		mustRound(t, m)
	}
	var err error
	for i := 0; err == nil; i++ {
		err = unix.Setxattr(m.Source, fmt.Sprintf("user.%0200d", i), nil, 0)
	}
	if _, listErr := unix.Listxattr(m.Source, make([]byte, 64<<10)); listErr != nil || err != unix.ENOSPC {
		t.Errorf("names were added until %v, and then listing them gave %v", err, listErr)
	}
	mustRound(t, m)
}

func TestWhatARoundUndoesStaysInASnapshot(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	rework(t, m.Target)
	s := mustRound(t, m)
	clustertest.Expect(t, m.Target, earlier)
	clustertest.Expect(t, s.UndoneIn, later)
	if s = mustRound(t, m); s.UndoneIn != "" {
		t.Errorf("an idle round has undone %+v", s.Undone)
	}
	expectSnapshots(t, m.Target, "undone-by-mirror-", "mirror-", "mirror-")
}

func TestMirrorCarriesSnapshotsOnRequest(t *testing.T) {
	m := newMirror(t, earlier)
	m.Snapshots = true
	monday := clustertest.Snapshot(t, m.Source, "monday")
	rework(t, m.Source)
	mustRound(t, m)
	clustertest.Snapshot(t, m.Target, "own")
	clustertest.Write(t, m.Source, files{"changed": "tuesday"})
	clustertest.Snapshot(t, m.Source, "tuesday")
	clustertest.Write(t, m.Source, files{"changed": "new"})
	if s := mustRound(t, m); s.Carried != 1 || s.UndoneIn != "" {
		t.Errorf("got %+v", s)
	}
	clustertest.Expect(t, m.Target+"/.snap/monday", earlier)
	clustertest.Expect(t, m.Target+"/.snap/tuesday", files{"changed": "tuesday", "added/file": "3", "renamed/file": "2"})
	treetest.Same(t, m.Source, m.Target)

	treetest.Must(t, os.Remove(monday))
	if s := mustRound(t, m); len(s.DeletedCopies) != 1 {
		t.Errorf("the round names the deleted copies %q, want monday", s.DeletedCopies)
	}
	expectSnapshots(t, m.Target, "own", "tuesday", "mirror-", "mirror-")

	m.Source = newTree(t, later)
	m.Overwrite = true
	mustRound(t, m)
	mustRound(t, m)
	clustertest.Expect(t, m.Target+"/.snap/tuesday", files{"changed": "tuesday", "added/file": "3", "renamed/file": "2"})

	clustertest.Snapshot(t, m.Source, "tuesday")
	m.Overwrite = false
	m.OnFailure = func(string, error) {}
	if _, err := m.Round(t.Context()); !errors.Is(err, ErrIncomplete) {
		t.Errorf("a round that leaves out the new source's tuesday: %v", err)
	}
}

func TestARoundFailsIfTheTargetHasTakenTheNameOfASnapshot(t *testing.T) {
	m := newMirror(t, earlier)
	m.Snapshots = true
	mustRound(t, m)
	own := clustertest.Snapshot(t, m.Target, "before-upgrade")
	clustertest.Snapshot(t, m.Source, "before-upgrade")
	var named []string
	m.OnFailure = func(path string, _ error) { named = append(named, path) }
	if _, err := m.Round(t.Context()); !errors.Is(err, ErrIncomplete) || len(named) != 1 || named[0] != own {
		t.Errorf("the round names %q: %v", named, err)
	}
	s, err := m.Status()
	if err != nil || !slices.Equal(s.LacksSnapshots, []string{"before-upgrade"}) || len(s.Lacks) > 0 || !strings.Contains(s.Snapshot, "incomplete") {
		t.Errorf("the status is %+v, %v", s, err)
	}

	treetest.Must(t, os.Remove(own))
	if s := mustRound(t, m); s.Carried != 1 || len(s.LacksSnapshots) > 0 || s.UndoneIn != "" {
		t.Errorf("the next round has %+v", s)
	}
}

func TestAChainOfMirrorsTellsCopiesFromNamesakes(t *testing.T) {
	first := newMirror(t, earlier)
	first.Snapshots = true
	second, back := *first, *first
	second.Source, second.Target = first.Target, first.Target+"2"
	back.Source, back.Target = second.Target, first.Source
	mustRound(t, first)
	mustRound(t, &second)
	own := clustertest.Snapshot(t, second.Target, "monday")
	clustertest.Snapshot(t, first.Source, "monday")
	mustRound(t, first)
	expectRefusal(t, &second, "snapshots are missing")

	treetest.Must(t, os.Remove(own))
	mustRound(t, &second)
	mustPromote(t, second.Target)
	back.Overwrite = true
	mustRound(t, &back)
}

func TestACopyWithoutAnOriginIsOfAnOlderOriginal(t *testing.T) {
	copied := lineage{taken: "2026-01-04T00:00:00Z", carried: "2026-01-02T00:00:00Z"}
	for taken, want := range map[string]bool{"2026-01-01T00:00:00Z": true, copied.carried: true, "2026-01-03T00:00:00Z": false} {
		if got := sameOriginal(lineage{taken: taken, origin: taken}, copied); got != want {
			t.Errorf("an original of %s: got %v", taken, got)
		}
	}
}

func TestAMirrorStopsRatherThanDeleteUndoneWork(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	rework(t, m.Target)
	work := mustRound(t, m).UndoneIn
	for i := range maxUndone - 1 {
		clustertest.Snapshot(t, m.Target, fmt.Sprint("undone-by-mirror-", i))
	}
	mustRound(t, m) // a round that undoes nothing needs no room
	rework(t, m.Target)
	expectRefusal(t, m, "only copy of somebody's work")
	clustertest.Expect(t, work, later)
	clustertest.Expect(t, m.Target, later)

	treetest.Must(t, os.Remove(work))
	mustRound(t, m)
	clustertest.Expect(t, m.Target, earlier)
}

func TestWhatAnInterruptedRoundHasWrittenIsNamedSo(t *testing.T) {
	m := newMirror(t, earlier)
	name := mirrorname.Parse(filepath.Base(mustRound(t, m).Snapshot))
	name.Kind = mirrorname.Sent
	name.Taken = name.Taken.Add(time.Millisecond)
	clustertest.Snapshot(t, m.Source, name.String())
	rework(t, m.Target)
	if s := mustRound(t, m); !strings.Contains(s.UndoneIn, mirrorname.Interrupted) {
		t.Errorf("the changes are in %q", s.UndoneIn)
	}
}

func TestMirrorFollowsRandomChanges(t *testing.T) {
	m, rng := newMirror(t, nil), rand.New(rand.NewPCG(1, 2))
	name := func() string {
		path := m.Source
		for range 1 + rng.IntN(3) {
			path += "/" + string(rune('a'+rng.IntN(3)))
		}
		return path
	}
	for round := range 12 {
		for done := 0; done < 12; {
			var err error
			switch rng.IntN(8) {
			case 0, 1:
				err = os.MkdirAll(name(), 0o755)
			case 2, 3:
				err = os.WriteFile(name(), []byte(strings.Repeat(fmt.Sprint(round, done), rng.IntN(4000))), 0o644)
			case 4:
				err = os.Link(name(), name())
			case 5:
				err = unix.Rename(name(), name())
			case 6:
				err = unix.Renameat2(unix.AT_FDCWD, name(), unix.AT_FDCWD, name(), unix.RENAME_EXCHANGE)
			case 7:
				err = os.Remove(name())
			}
			if err == nil {
				done++
			}
		}
		mustRound(t, m)
		treetest.Same(t, m.Source, m.Target)
	}
}

func TestARoundWithoutKeepRetainsWhatTheServiceDoes(t *testing.T) {
	m := newMirror(t, files{"f": "1"})
	service := *m
	service.Keep = 4
	service.KeepIsDefault = false
	for i, round := range []*Mirror{&service, m, m, m, m} {
		treetest.Must(t, os.WriteFile(m.Source+"/f", make([]byte, i), 0o644))
		mustRound(t, round)
	}
	expectSnapshots(t, m.Target, "mirror-", "mirror-", "mirror-", "mirror-")
}
