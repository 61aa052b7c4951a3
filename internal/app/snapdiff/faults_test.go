package snapdiff

import (
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// intercepted is a Tree whose calls fail if before returns an error. xattr is empty but for Getxattr.
type intercepted struct {
	Tree
	before func(path, xattr string) error
}

func intercept(t *testing.T, path string, before func(path, xattr string) error) Tree {
	root, err := os.OpenRoot(path)
	treetest.Must(t, err)
	dir, err := root.Open(".")
	treetest.Must(t, err)
	t.Cleanup(func() { treetest.Must(t, dir.Close(), root.Close()) })
	return intercepted{mounted{root, dir}, before}
}

func (i intercepted) Lstat(path string) (syscall.Stat_t, error) {
	if err := i.before(path, ""); err != nil {
		return syscall.Stat_t{}, err
	}
	return i.Tree.Lstat(path)
}

func (i intercepted) List(path string, each func([]string) error) error {
	if err := i.before(path, ""); err != nil {
		return err
	}
	return i.Tree.List(path, each)
}

func (i intercepted) Getxattr(path, name string) (string, error) {
	if err := i.before(path, name); err != nil {
		return "", err
	}
	return i.Tree.Getxattr(path, name)
}

func diffOf(t *testing.T, from, to Tree, o Options) (all []Change, _ error) {
	err := Diff(t.Context(), from, to, o, collectIn(&all))
	return all, err
}

// mixedChanges returns two snapshots whose diff takes every path through the code.
func mixedChanges(t *testing.T) (before, after string) {
	content := files{"written": "old", "gone/sub/file": "", "dir/file": "", "quiet/file": ""}
	return around(t, content, func() error {
		return errors.Join(writeAt("written", "new", 0), os.RemoveAll("gone"), os.MkdirAll("new/sub", 0o755),
			os.Rename("dir", "new/sub/dir"), os.Link("written", "second"))
	})
}

// A restore or a mirror takes a name that the diff could not read for one that it must delete.
func TestEveryFailedReadFailsTheDiff(t *testing.T) {
	before, after := mixedChanges(t)
	var calls, failing atomic.Int64
	failOne := func(string, string) error {
		if calls.Add(1) == failing.Load() {
			return syscall.EIO
		}
		return nil
	}
	from, to := intercept(t, before, failOne), intercept(t, after, failOne)
	_, err := diffOf(t, from, to, Options{})
	treetest.Must(t, err)

	for n := range calls.Load() {
		calls.Store(0)
		failing.Store(n + 1)
		if _, err := diffOf(t, from, to, Options{}); !errors.Is(err, syscall.EIO) {
			t.Errorf("call %d has failed, and the diff returned %v", n+1, err)
		}
	}
}

func TestChangesThatDoNotFitAnXattrAreFoundByListing(t *testing.T) {
	before, after := mixedChanges(t)
	want, err := paths(t.Context(), before, after, Options{})
	treetest.Must(t, err)
	tooBig := func(_, xattr string) error {
		if strings.HasPrefix(xattr, wire.SnapChangedXattr) {
			return syscall.E2BIG
		}
		return nil
	}
	got, err := diffOf(t, intercept(t, before, tooBig), intercept(t, after, tooBig), Options{})
	treetest.Must(t, err)

	if !slices.Equal(summary(got), summary(want)) {
		t.Errorf("got %q, want %q", summary(got), summary(want))
	}
	checkChanges(t, before, after, got)
}

func TestUnchangedDirectoriesAreNotRead(t *testing.T) {
	before, after := mixedChanges(t)
	avoid := func(path, _ string) error {
		if strings.HasPrefix(path, "quiet/") {
			return errors.New("it has read " + path)
		}
		return nil
	}
	if _, err := diffOf(t, intercept(t, before, avoid), intercept(t, after, avoid), Options{}); err != nil {
		t.Error(err)
	}
}
