package snapsync

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// newMirror returns one from a new directory with that content to one that does not exist yet.
func newMirror(t *testing.T, content files) *Mirror {
	t.Helper()
	return &Mirror{Copier: newCopier(t), Source: newTree(t, content), Target: clustertest.Dir(t) + "/target", Keep: 2}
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
	other := &Mirror{Copier: m.Copier, Source: m.Source, Target: m.Target + "2", Keep: 1}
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
	expectRefusal(t, m, "is not a live directory in a Capstan mount")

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
	treetest.Must(t, err, remove(common...))
	rework(t, m.Source)
	expectRefusal(t, m, "was deleted from the source")

	clustertest.Expect(t, m.Target, earlier)
}

func TestOnlyOneMirrorWritesToATarget(t *testing.T) {
	m := newMirror(t, earlier)
	mustRound(t, m)
	rework(t, m.Source)
	lock, err := m.lock()
	treetest.Must(t, err)
	expectRefusal(t, m, "another mirror is writing")
	clustertest.Expect(t, m.Target, earlier)

	treetest.Must(t, lock.Close())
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
		for _, s := range list {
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
