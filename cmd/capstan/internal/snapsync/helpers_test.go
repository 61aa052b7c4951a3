package snapsync

import (
	"context"
	"errors"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

type files = clustertest.Files

func newCopier(t *testing.T) Copier {
	return Copier{Jobs: 4, OnFailure: func(path string, err error) { t.Logf("%q: %v", path, err) }}
}

// newTree returns a new directory in the mount with that content.
func newTree(t *testing.T, content files) string {
	t.Helper()
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, content)
	return dir
}

// disturb makes changes of every kind in a tree that treetest.Fill has made.
func disturb(t *testing.T, dir string) {
	t.Helper()
	at := func(name string) string { return dir + "/" + name }
	treetest.Must(t, os.Remove(at("symlink")), os.Remove(at("empty")), os.Remove(at("shared/third")),
		os.Rename(at(treetest.OddName), at("a/odd")), os.Link(at("setid"), at("a/setid")),
		os.Truncate(at("a/b/long"), 1000), os.Chmod(at("sparse"), 0o600), unix.Removexattr(at("a"), "user.empty"),
		unix.Renameat2(unix.AT_FDCWD, at("a/b"), unix.AT_FDCWD, at("hole"), unix.RENAME_EXCHANGE))
	clustertest.Write(t, dir, files{"a/small": "rewritten", "symlink/now/a/directory": "new", "empty": "-> a"})
}

// earlier and later are the content of a small tree before and after rework.
var (
	earlier = files{"changed": "old", "gone/file": "1", "dir/file": "2"}
	later   = files{"changed": "new", "added/file": "3", "renamed/file": "2"}
)

func rework(t *testing.T, dir string) {
	t.Helper()
	treetest.Must(t, os.RemoveAll(dir+"/gone"), os.Rename(dir+"/dir", dir+"/renamed"))
	clustertest.Write(t, dir, files{"changed": "new", "added/file": "3"})
}

// countdown is a context that ends when it has been checked a number of times. That interrupts the work
// at a point that does not depend on the speed of the machine.
type countdown struct {
	context.Context
	cancel context.CancelFunc
	left   atomic.Int64
}

func (c *countdown) Err() error {
	if c.left.Add(-1) < 0 {
		c.cancel()
	}
	return c.Context.Err()
}

// interruptEverLater repeats work until it succeeds. Each attempt may get further than the last.
// check runs after each interrupted one.
func interruptEverLater(t *testing.T, work func(context.Context) error, check func()) {
	t.Helper()
	for checks := int64(0); ; checks += 2 + checks/4 {
		ctx := &countdown{}
		ctx.Context, ctx.cancel = context.WithCancel(t.Context())
		ctx.left.Store(checks)
		err := work(ctx)
		ctx.cancel()
		switch {
		case err == nil && checks == 0:
			t.Fatal("the work has ignored its context")
		case err == nil:
			return
		case !errors.Is(err, context.Canceled):
			t.Fatalf("interrupted after %d checks: %v", checks, err)
		}
		check()
	}
}

// expectSnapshots compares the beginnings of the names of a directory's snapshots, oldest first.
func expectSnapshots(t *testing.T, dir string, prefixes ...string) {
	t.Helper()
	list, err := List(dir, "")
	if err != nil || !slices.EqualFunc(list, prefixes, func(s Snapshot, prefix string) bool { return strings.HasPrefix(s.Name, prefix) }) {
		t.Errorf("the snapshots are %+v, %v; want %q", list, err, prefixes)
	}
}

func setQuota(t *testing.T, dir, xattr, value string) {
	t.Helper()
	treetest.Must(t, unix.Setxattr(dir, xattr, []byte(value), 0))
}
