package snapclone_test

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/app/snapclone"
	"github.com/capstan-fs/capstan/internal/app/vfs"
	"github.com/capstan-fs/capstan/internal/base/xattr"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

type files = clustertest.Files

// large returns data that is too long to be inline, so that a clone shares it.
func large(text string) string { return strings.Repeat(text, wire.MaxInlineBytes+1) }

// clone fills one directory of the mount from another, which is in a snapshot.
func clone(ctx context.Context, t *testing.T, from, to string) (totals snapclone.Totals, err error) {
	t.Helper()
	err = clustertest.Session(t, clustertest.Admin(t)).Do("clone", func(c *vfs.Call) error {
		source, sourceErr := c.Resolve(clustertest.ClusterPath(t, from), false)
		target, targetErr := c.Resolve(clustertest.ClusterPath(t, to), false)
		treetest.Must(t, sourceErr, targetErr)
		totals, err = snapclone.Tree(ctx, c.Client, source.Ino, target.Ino)
		return err
	})
	return totals, err
}

func mustClone(t *testing.T, from string) (to string) {
	t.Helper()
	to = clustertest.Dir(t)
	_, err := clone(t.Context(), t, from, to)
	treetest.Must(t, err)
	return to
}

// snapshotOf returns a new directory with that content, and a snapshot of it.
func snapshotOf(t *testing.T, content files) (dir, snapshot string) {
	t.Helper()
	dir = clustertest.Dir(t)
	clustertest.Write(t, dir, content)
	return dir, clustertest.Snapshot(t, dir, "s")
}

func TestCloneHasEveryKindOfInodeAsTheSnapshotHad(t *testing.T) {
	dir := clustertest.Dir(t)
	treetest.Fill(t, dir)
	snapshot := clustertest.Snapshot(t, dir, "s")
	clustertest.Write(t, dir, files{"a/b/long": "changed later", "new": ""})

	treetest.Same(t, snapshot, mustClone(t, snapshot))
}

func TestLargeFilesAreSharedAndSmallOnesCopied(t *testing.T) {
	_, snapshot := snapshotOf(t, files{"large": large("x"), "sub/small": "123", "sub/link": "-> small"})
	got, err := clone(t.Context(), t, snapshot, clustertest.Dir(t))

	want := snapclone.Totals{Dirs: 2, Files: 3, SharedBytes: uint64(len(large("x"))), CopiedBytes: 3}
	if err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

func TestWritesToSharedDataStayOnTheirSide(t *testing.T) {
	content := files{"a": large("a"), "b": large("b"), "c": large("c")}
	dir, snapshot := snapshotOf(t, content)
	cloned := mustClone(t, snapshot)
	f, err := os.OpenFile(cloned+"/a", os.O_WRONLY, 0)
	treetest.Must(t, err)
	_, err = f.WriteString("clone")
	treetest.Must(t, err, f.Close(), os.Remove(cloned+"/c"))
	clustertest.Write(t, dir, files{"b": large("B")})
	clustertest.Remount(t)

	clustertest.Expect(t, cloned, files{"a": "clone" + large("a")[len("clone"):], "b": large("b")})
	clustertest.Expect(t, dir, files{"a": large("a"), "b": large("B"), "c": large("c")})
	clustertest.Expect(t, snapshot, content)
}

func TestCloneOutlivesItsSnapshotAndItsSource(t *testing.T) {
	content := files{"large": large("x"), "small": "y"}
	dir, snapshot := snapshotOf(t, content)
	cloned := mustClone(t, snapshot)
	treetest.Must(t, os.Remove(snapshot), os.RemoveAll(dir))
	clustertest.Remount(t)

	clustertest.Expect(t, cloned, content)
}

func TestHardLinksStayInsideTheClone(t *testing.T) {
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, files{"tree/a": "old"})
	treetest.Must(t, os.Link(dir+"/tree/a", dir+"/tree/b"), os.Link(dir+"/tree/a", dir+"/outside"))
	cloned := mustClone(t, clustertest.Snapshot(t, dir, "s")+"/tree")
	clustertest.Write(t, cloned, files{"a": "new"})

	clustertest.Expect(t, cloned, files{"a": "new", "b": "new"})
	clustertest.Expect(t, dir, files{"tree/a": "old", "tree/b": "old", "outside": "old"})
}

// An inherited ACL would let another user read private files.
func TestCloneInheritsNothingFromItsParent(t *testing.T) {
	_, snapshot := snapshotOf(t, files{"sub/file": "private"})
	parent := clustertest.Dir(t)
	treetest.Must(t, unix.Setxattr(parent, xattr.DefaultACL, treetest.ACL(7), 0), unix.Chmod(parent, 0o2775))
	treetest.Must(t, os.Mkdir(parent+"/clone", 0o755))
	_, err := clone(t.Context(), t, snapshot, parent+"/clone")
	treetest.Must(t, err)

	treetest.Same(t, snapshot, parent+"/clone")
}

// A directory holds its worker until its entries are done, so these could occupy all 512 workers.
func TestMoreDirectoriesThanWorkersDoNotDeadlock(t *testing.T) {
	content := files{}
	for i := range 600 {
		content[fmt.Sprintf("%d/file", i)] = ""
	}
	_, snapshot := snapshotOf(t, content)
	got, err := clone(t.Context(), t, snapshot, clustertest.Dir(t))

	if want := (snapclone.Totals{Dirs: 601, Files: 600}); err != nil || got != want {
		t.Errorf("got %+v, %v; want %+v", got, err, want)
	}
}

// Volumes of earlier versions may have a real directory of that name, which mkdir now refuses.
func TestOrdinaryDirectoryNamedSnapIsCloned(t *testing.T) {
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, files{"sub/real/file": "data"})
	treetest.Must(t, unix.Rename(dir+"/sub/real", dir+"/sub/.snap"))

	clustertest.Expect(t, mustClone(t, clustertest.Snapshot(t, dir, "s")), files{"sub/.snap/file": "data"})
}

func TestFileInTheTargetIsNeverOverwritten(t *testing.T) {
	for kind, data := range map[string]string{"empty": "", "inline": "small", "shared": large("x"), "symlink": "-> x"} {
		t.Run(kind, func(t *testing.T) {
			_, snapshot := snapshotOf(t, files{"name": data})
			target := clustertest.Dir(t)
			clustertest.Write(t, target, files{"name": "work"})
			_, err := clone(t.Context(), t, snapshot, target)

			errtest.Contains(t, err, `"name"`, syscall.EEXIST.Error())
			clustertest.Expect(t, target, files{"name": "work"})
		})
	}
}

func TestExceededQuotaFailsTheClone(t *testing.T) {
	_, snapshot := snapshotOf(t, files{"a/b/c/d/e/f/g/file": "data"})
	target := clustertest.Dir(t)
	treetest.Must(t, unix.Setxattr(target, wire.QuotaFilesXattr, []byte("3"), 0))

	if _, err := clone(t.Context(), t, snapshot, target); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("got %v", err)
	}
}

func TestCancelledCloneFails(t *testing.T) {
	_, snapshot := snapshotOf(t, files{"file": "data"})
	ctx, cancel := context.WithCancel(t.Context())
	cancel()

	if _, err := clone(ctx, t, snapshot, clustertest.Dir(t)); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}
