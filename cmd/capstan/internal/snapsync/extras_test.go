package snapsync

import (
	"fmt"
	"os"
	"slices"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/cmd/capstan/internal/quotas"
	"github.com/capstan-fs/capstan/cmd/capstan/internal/treecopy"
	"github.com/capstan-fs/capstan/internal/app/extras"
	"github.com/capstan-fs/capstan/internal/base/nofollow"
	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

// furnish gives a directory entries with everything that no listing shows. It is over its quotas.
func furnish(t *testing.T, dir string) {
	t.Helper()
	clustertest.Write(t, dir, files{"project/": "", "own": "", "locked/": "", "homes/a": "data"})
	setQuota(t, dir+"/project", wire.DirLayoutXattr, "stripe_unit=65536 stripe_count=2")
	setQuota(t, dir+"/own", wire.FileLayoutXattr, "stripe_unit=65536 stripe_count=3")
	clustertest.Write(t, dir, files{"project/striped": "data", "project/b": "more", "own": "data", "locked/log": "line"})
	treetest.Must(t, os.Link(dir+"/project/b", dir+"/across"), os.Link(dir+"/locked/log", dir+"/log"))
	setQuota(t, dir+"/project", wire.QuotaFilesXattr, "2")
	setQuota(t, dir+"/project", wire.QuotaBytesXattr, "5")
	setQuota(t, dir+"/homes", wire.QuotaGraceXattr, "3d")
	var rows []wire.OwnerQuota
	for uid := range uint32(wire.MaxOwnerRows + 5) {
		rows = append(rows, wire.OwnerQuota{Owner: wire.UserOwner(uid + 1), Own: true, Hard: wire.QuotaAmount{Files: uint64(uid) + 7}})
	}
	treetest.Must(t, (&quotas.Tree{Dir: dir + "/homes", Present: quotas.Present{}}).Store(append(rows, wire.OwnerQuota{Owner: wire.DefaultUser, Own: true, Soft: wire.QuotaAmount{Bytes: 9}})))
	clustertest.SetFlags(t, dir+"/locked/log", wire.InodeAppendOnly)
	clustertest.SetFlags(t, dir+"/locked", wire.InodeImmutable)
}

func unlock(t *testing.T, dir string) {
	t.Helper()
	clustertest.SetFlags(t, dir+"/locked", 0)
	clustertest.SetFlags(t, dir+"/locked/log", 0)
}

// describeExtras lists them for all entries below a directory.
func describeExtras(t *testing.T, dir string) (lines []string) {
	t.Helper()
	root, err := nofollow.OpenTyped(dir)
	treetest.Must(t, err)
	defer root.Close()
	walk := nofollow.Walk{Jobs: 1, OnError: func(path string, err error) { t.Errorf("%s: %v", path, err) },
		Visit: func(f *nofollow.Found) (bool, error) {
			flags, _, flagsErr := extras.Flags(f)
			dirLayout, _, dirErr := f.GetXattr(wire.DirLayoutXattr)
			fileLayout, _, fileErr := f.GetXattr(wire.FileLayoutXattr)
			quota, quotaErr := extras.ReadQuota(f, extras.SkipNothing)
			treetest.Must(t, flagsErr, dirErr, fileErr, quotaErr)
			lines = append(lines, fmt.Sprintln(f.Names(), flags, dirLayout, fileLayout, quota))
			return true, nil
		}}
	treetest.Must(t, walk.Run(t.Context(), root))
	slices.Sort(lines)
	return lines
}

func expectExtras(t *testing.T, dir string, want []string) {
	t.Helper()
	if got := describeExtras(t, dir); !slices.Equal(got, want) {
		t.Errorf("%s has\n%.150s\nwant\n%.150s", dir, got, want)
	}
}

func TestEveryCopierKeepsQuotasLayoutsAndFlags(t *testing.T) {
	dir, copies := clustertest.Dir(t), clustertest.Dir(t)
	furnish(t, dir)
	want, snapshot := describeExtras(t, dir), clustertest.Snapshot(t, dir, "s")
	expectExtras(t, snapshot, want)

	_, err := Clone(t.Context(), clustertest.Session(t, clustertest.Admin(t)), snapshot, copies+"/clone")
	treetest.Must(t, err)
	mustRound(t, &Mirror{Copier: newCopier(t), Source: dir, Target: copies + "/mirror", Keep: 1, KeepIsDefault: true})
	for name, source := range map[string]string{"live": dir, "snapshot": snapshot, "clone": snapshot} { // the last is a second run
		c := &treecopy.Copy{Source: source, Destination: copies + "/" + name, Jobs: 4, Verify: true, OnFailure: newCopier(t).OnFailure}
		if name == "clone" {
			expectExtras(t, c.Destination, want)
		}
		treetest.Must(t, c.Run(t.Context()))
	}
	unlock(t, dir)
	for _, name := range []string{"project", "own", "locked", "homes", "across", "log"} {
		treetest.Must(t, os.RemoveAll(dir+"/"+name))
	}
	mustRestore(t, snapshot)
	for _, tree := range []string{copies + "/live", copies + "/snapshot", copies + "/clone", copies + "/mirror", dir} {
		treetest.Same(t, snapshot, tree)
		expectExtras(t, tree, want)
		unlock(t, tree)
	}
}

func TestMirrorFollowsChangesOfQuotasLayoutsAndFlags(t *testing.T) {
	m := newMirror(t, nil)
	furnish(t, m.Source)
	mustRound(t, m)
	project := m.Source + "/project"
	unlock(t, m.Source)
	setQuota(t, project, wire.QuotaFilesXattr, "0")
	setQuota(t, project, wire.QuotaBytesXattr, "0")
	clustertest.Write(t, m.Source, files{"project/b": "linked across the quota", "project/new/file": "beyond it", "locked/log": "cut"})
	treetest.Must(t, os.Rename(m.Source+"/own", project+"/own"), unix.Removexattr(project, wire.DirLayoutXattr),
		(&quotas.Tree{Dir: m.Source + "/homes", Present: quotas.Present{}}).Store([]wire.OwnerQuota{{Owner: wire.UserOwner(3)}}))
	setQuota(t, project, wire.QuotaFilesXattr, "3")
	setQuota(t, m.Source, wire.QuotaFilesXattr, "4")
	clustertest.SetFlags(t, project+"/b", wire.InodeImmutable)
	if s := mustRound(t, m); s.LinksNotKept > 0 || s.UndoneIn != "" {
		t.Errorf("got %+v", s)
	}
	treetest.Same(t, m.Source, m.Target)
	expectExtras(t, m.Target, describeExtras(t, m.Source))

	setQuota(t, m.Source, wire.QuotaFilesXattr, "0")
	clustertest.SetFlags(t, project+"/b", 0)
	treetest.Must(t, os.RemoveAll(project), os.Remove(m.Source+"/across"))
	setQuota(t, m.Source+"/homes", wire.QuotaAccountingXattr, "0")
	mustRound(t, m)
	expectExtras(t, m.Target, describeExtras(t, m.Source))
	if _, err := unix.Getxattr(m.Target, wire.QuotaFilesXattr, nil); err != unix.ENODATA {
		t.Errorf("the root's quota has stayed: %v", err)
	}
}
