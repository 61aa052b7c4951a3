package snapsync

import (
	"context"
	"errors"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestCloneAppearsWholeUnderItsName(t *testing.T) {
	dir, parent := newTree(t, earlier), clustertest.Dir(t)
	snapshot := clustertest.Snapshot(t, dir, "s")
	rework(t, dir)
	_, err := Clone(t.Context(), clustertest.Session(t, clustertest.Admin(t)), snapshot+"/dir", parent+"/clone")
	treetest.Must(t, err)

	treetest.Same(t, snapshot+"/dir", parent+"/clone")
	clustertest.Expect(t, parent, files{"clone/file": "2"})
}

func TestCloneReplacesNothing(t *testing.T) {
	snapshot := clustertest.Snapshot(t, newTree(t, earlier), "s")
	content := files{"file": "work", "empty/": "", "full/changed": "work", "dangling": "-> nowhere"}
	parent, session := newTree(t, content), clustertest.Session(t, clustertest.Admin(t))
	for _, name := range []string{"file", "empty", "full", "dangling"} {
		_, err := Clone(t.Context(), session, snapshot, parent+"/"+name)
		errtest.Contains(t, err, "exists")
	}
	clustertest.Expect(t, parent, content)
}

func TestFailedCloneLeavesNothingBehind(t *testing.T) {
	snapshot := clustertest.Snapshot(t, newTree(t, files{"a/b/c/d/e/f/file": "data"}), "s")
	parent, local, session := clustertest.Dir(t), t.TempDir(), clustertest.Session(t, clustertest.Admin(t))
	setQuota(t, parent, wire.QuotaFilesXattr, "4")
	if _, err := Clone(t.Context(), session, snapshot, parent+"/clone"); !errors.Is(err, syscall.EDQUOT) {
		t.Errorf("beyond the quota: got %v", err)
	}
	_, err := Clone(t.Context(), session, snapshot+"/a/b/c/d/e/f/file", parent+"/clone")
	errtest.Contains(t, err, "not a directory")
	_, err = Clone(t.Context(), session, snapshot, local+"/clone")
	errtest.Contains(t, err, "is not in a Capstan mount")
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := Clone(ctx, session, snapshot, parent+"/clone"); err == nil {
		t.Error("a cancelled clone has succeeded")
	}

	clustertest.Expect(t, parent, nil)
	clustertest.Expect(t, local, nil)
}
