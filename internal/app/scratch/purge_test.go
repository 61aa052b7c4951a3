package scratch

import (
	"context"
	"errors"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestOnlyFilesAndLinksInTheTreeAreDeleted(t *testing.T) {
	odd, long := "tree/"+treetest.OddName, "tree/"+strings.Repeat("n", 255)
	s := newScene(t, files{
		"tree/a/b/old": "12345", odd: "1", long: "1", "tree/to-dir": "-> ../tree2", "tree/to-file": "-> ../tree2/file",
		"tree2/file": "outside", "tree2/linked": "shared",
	})
	treetest.Must(t, os.Link(s.dir+"/tree2/linked", s.dir+"/tree/link"), unix.Mkfifo(s.dir+"/tree/fifo", 0o600))
	s.cutOff()
	s.mustRun()

	s.expectOutcomes(outcomes{
		"tree/a/b/old": Deleted, odd: Deleted, long: Deleted, "tree/to-dir": Deleted, "tree/to-file": Deleted, "tree/link": Deleted,
	})
	clustertest.Expect(t, s.dir, files{"tree/a/b/": "", "tree/fifo": "", "tree2/file": "outside", "tree2/linked": "shared"})
	const bytes = len("12345" + "1" + "1" + "../tree2" + "../tree2/file" + "shared")
	if got, want := s.purge.Totals(), (Totals{Dirs: 3, Files: 6, Deleted: 6, Bytes: uint64(bytes)}); got != want {
		t.Errorf("the totals are %+v, want %+v", got, want)
	}
}

func TestOneNanosecondAfterTheCutOffSavesAFile(t *testing.T) {
	s := newScene(t, files{"tree/at": "", "tree/read": "", "tree/written": ""})
	since := time.Now().Add(time.Hour)
	later := since.Add(time.Nanosecond)
	treetest.Must(t, os.Chtimes(s.dir+"/tree/at", since, since), os.Chtimes(s.dir+"/tree/read", later, since),
		os.Chtimes(s.dir+"/tree/written", since, later))
	s.cutOff()
	s.purge.Since = since
	s.mustRun()

	s.expectOutcomes(outcomes{"tree/at": Deleted})
	clustertest.Expect(t, s.dir, files{"tree/read": "", "tree/written": ""})
}

// tar and rsync give new files old times. Only the ctime tells that they have just arrived.
func TestFileThatArrivesWithOldTimesStays(t *testing.T) {
	s := newScene(t, files{"tree/old": ""})
	s.cutOff()
	clustertest.Write(t, s.dir, files{"tree/unpacked": "data"})
	treetest.Must(t, os.Chtimes(s.dir+"/tree/unpacked", time.Unix(1e9, 0), time.Unix(1e9, 0)))
	s.mustRun()

	clustertest.Expect(t, s.dir, files{"tree/unpacked": "data"})
}

func TestDryRunDeletesNothing(t *testing.T) {
	content := files{"tree/a": "1", "tree/sub/b": "22"}
	s := newScene(t, content)
	s.cutOff()
	s.purge.Apply = false
	s.mustRun()

	s.expectOutcomes(outcomes{"tree/a": Unused, "tree/sub/b": Unused})
	clustertest.Expect(t, s.dir, content)
}

func TestReadOnlyKeyCanOnlyList(t *testing.T) {
	content := files{"tree/a": "1"}
	s := newScene(t, content)
	s.cutOff()
	s.env = clustertest.ClientKey(t, wire.Identity{ReadOnly: true})
	errtest.Contains(t, s.run(t.Context()), "read-only")
	s.purge.Apply = false
	s.mustRun()

	s.expectOutcomes(outcomes{"tree/a": Unused})
	clustertest.Expect(t, s.dir, content)
}

// The unlink of one name changes the ctime, which must not count as a use of the other names.
func TestAllLinksOfAFileGoInOneRun(t *testing.T) {
	s := newScene(t, files{"tree/a": "data", "tree/sub/": ""})
	treetest.Must(t, os.Link(s.dir+"/tree/a", s.dir+"/tree/b"), os.Link(s.dir+"/tree/a", s.dir+"/tree/sub/c"))
	s.cutOff()
	s.mustRun()

	clustertest.Expect(t, s.dir, files{"tree/sub/": ""})
}

func TestSnapshotsKeepWhatIsPurged(t *testing.T) {
	s := newScene(t, files{"tree/a": "data"})
	snapshot := clustertest.Snapshot(t, s.dir+"/tree", "before")
	s.cutOff()
	s.mustRun()

	s.expectOutcomes(outcomes{"tree/a": Deleted})
	clustertest.Expect(t, snapshot, files{"a": "data"})
}

func TestOpenFileStays(t *testing.T) {
	s := newScene(t, files{"tree/open": "data", "tree/closed": ""})
	s.cutOff()
	f, err := os.OpenFile(s.dir+"/tree/open", os.O_RDONLY|unix.O_NOATIME, 0)
	treetest.Must(t, err)
	defer func() { treetest.Must(t, f.Close()) }()
	s.mustRun()

	s.expectOutcomes(outcomes{"tree/open": Open, "tree/closed": Deleted})
	clustertest.Expect(t, s.dir, files{"tree/open": "data"})
}

func TestFlagsOfChattrProtectFiles(t *testing.T) {
	content := files{"tree/immutable": "1", "tree/log": "2", "tree/archive/file": "3"}
	s := newScene(t, content)
	clustertest.SetFlags(t, s.dir+"/tree/immutable", wire.InodeImmutable)
	clustertest.SetFlags(t, s.dir+"/tree/log", wire.InodeAppendOnly)
	clustertest.SetFlags(t, s.dir+"/tree/archive", wire.InodeAppendOnly)
	s.cutOff()
	s.mustRun()

	s.expectOutcomes(outcomes{"tree/immutable": Protected, "tree/log": Protected, "tree/archive/file": Protected})
	clustertest.Expect(t, s.dir, content)
}

// afterFirstFile runs act between the first deletion and the second, when the directory has been listed.
func (s *scene) afterFirstFile(act func() error) {
	s.purge.Jobs = 1
	s.onFile = func(File) error {
		s.onFile = nil
		return act()
	}
}

func TestFilesThatAreWrittenDuringThePurgeStay(t *testing.T) {
	content := numbered("tree", 5)
	s := newScene(t, content)
	s.cutOff()
	want := files{}
	s.afterFirstFile(func() (err error) {
		for name := range s.withoutDeleted(content) {
			want[name] = "new work"
			err = errors.Join(err, os.WriteFile(s.dir+"/"+name, []byte(want[name]), 0o644))
		}
		return err
	})
	s.mustRun()

	if len(want) != 4 {
		t.Errorf("%d files were written, want 4", len(want))
	}
	clustertest.Expect(t, s.dir, want)
}

// Moving a directory changes no time of the files in it.
func TestDirectoryThatIsMovedOutDuringThePurgeIsSpared(t *testing.T) {
	s := newScene(t, numbered("tree/project/results", 5))
	s.cutOff()
	s.afterFirstFile(func() error {
		return errors.Join(os.Rename(s.dir+"/tree/project", s.dir+"/saved"), os.Symlink("../saved", s.dir+"/tree/project"))
	})
	s.mustRun()

	left, err := os.ReadDir(s.dir + "/saved/results")
	treetest.Must(t, err)
	if totals := s.purge.Totals(); len(left) != 4 || totals.Deleted != 1 || totals.Skipped != 4 {
		t.Errorf("%d files are left, want 4; the totals are %+v", len(left), totals)
	}
}

func TestInterruptedPurgeReportsEachDeletionAndCanBeRepeated(t *testing.T) {
	const severalPages = 1100
	content := numbered("tree", severalPages)
	s := newScene(t, content)
	s.cutOff()
	s.purge.Jobs = 32
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	s.onFile = func(File) error {
		cancel()
		return nil
	}
	if err := s.run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("the interrupted purge returned %v", err)
	}
	if n := len(s.outcomes); n == 0 || n > s.purge.Jobs {
		t.Errorf("%d files were reported, with %d jobs", n, s.purge.Jobs)
	}
	clustertest.Expect(t, s.dir, s.withoutDeleted(content))

	s.cutOff()
	s.mustRun()
	clustertest.Expect(t, s.dir, files{"tree/": ""})
}

// The report is the only record of what was deleted.
func TestPurgeStopsWhenItsReportFails(t *testing.T) {
	content := numbered("tree", 5)
	s := newScene(t, content)
	s.cutOff()
	s.afterFirstFile(func() error { return syscall.ENOSPC })
	if err := s.run(t.Context()); !errors.Is(err, syscall.ENOSPC) || len(s.outcomes) != 1 {
		t.Errorf("the purge returned %v after %q", err, s.outcomes)
	}
	clustertest.Expect(t, s.dir, s.withoutDeleted(content))
}

// There is no kernel to check permissions. A key with root_squash makes root an ordinary user too.
func TestForbiddenFilesAreReportedAndStopNoOthers(t *testing.T) {
	s := newScene(t, files{"tree/free": "", "tree/readonly/file": "1", "tree/hidden/file": "2"})
	treetest.Must(t, os.Chmod(s.dir, 0o755), os.Chmod(s.dir+"/tree", 0o777),
		os.Chmod(s.dir+"/tree/readonly", 0o555), os.Chmod(s.dir+"/tree/hidden", 0o333))
	s.cutOff()
	s.env = clustertest.ClientKey(t, wire.Identity{RootSquash: true})
	treetest.Must(t, s.run(t.Context()))

	errtest.Contains(t, errors.Join(s.failures...), "tree/readonly/file: permission denied", "tree/hidden/: permission denied")
	if n := s.purge.Totals().Errors; n != 2 {
		t.Errorf("%d errors were counted, want 2", n)
	}
	treetest.Must(t, os.Chmod(s.dir+"/tree/hidden", 0o755))
	clustertest.Expect(t, s.dir, files{"tree/readonly/file": "1", "tree/hidden/file": "2"})
}
