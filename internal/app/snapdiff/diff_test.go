package snapdiff

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/errtest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestMain(m *testing.M) { clustertest.Main(m) }

type files = clustertest.Files

// around returns snapshots of a new directory before and after change, which runs inside it.
func around(t *testing.T, content files, change func() error) (before, after string) {
	t.Helper()
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, content)
	before = clustertest.Snapshot(t, dir, "before")
	t.Chdir(dir)
	treetest.Must(t, change())
	return before, clustertest.Snapshot(t, dir, "after")
}

// summary leaves out modified directories, since each change of an entry modifies one.
func summary(changes []Change) (lines []string) {
	for _, c := range changes {
		switch {
		case c.Dir && c.Kind == Modified:
		case c.From != "":
			lines = append(lines, fmt.Sprintf("%s %s from %s", c.Kind, c.Path, c.From))
		default:
			lines = append(lines, fmt.Sprintf("%s %s", c.Kind, c.Path))
		}
	}
	return lines
}

// paths collects the changes.
func paths(ctx context.Context, from, to string, o Options) (all []Change, _ error) {
	err := Paths(ctx, from, to, o, collectIn(&all))
	return all, err
}

func collectIn(all *[]Change) func([]Change) error {
	return func(batch []Change) error {
		*all = append(*all, batch...)
		return nil
	}
}

func TestALargeDiffComesInBoundedBatches(t *testing.T) {
	const names, perBatch = 200, 10
	content := files{}
	for i := range names {
		content[fmt.Sprint("gone/", i)] = ""
	}
	before, after := around(t, content, func() error { return os.RemoveAll("gone") })
	removed := map[string]int{}
	treetest.Must(t, Paths(t.Context(), before, after, Options{memory: perBatch * itemBytes}, func(batch []Change) error {
		if len(batch) > perBatch {
			t.Errorf("a batch has %d changes", len(batch))
		}
		for _, line := range summary(batch) {
			removed[line]++
		}
		return nil
	}))
	if len(removed) != names+1 || slices.Max(slices.Collect(maps.Values(removed))) != 1 {
		t.Errorf("got %v", removed)
	}
}

func TestANewQuotaModifiesADirectory(t *testing.T) {
	before, after := around(t, files{"a/": ""}, func() error { return unix.Setxattr("a", wire.QuotaFilesXattr, []byte("9"), 0) })
	changes, err := paths(t.Context(), before, after, Options{})
	if err != nil || len(changes) != 1 || changes[0].String() != "modified  a/" {
		t.Errorf("got %v, %v", changes, err)
	}
}

func expectDiff(t *testing.T, from, to string, o Options, want ...string) {
	t.Helper()
	changes, err := paths(t.Context(), from, to, o)
	treetest.Must(t, err)
	if got := summary(changes); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestKindsOfChanges(t *testing.T) {
	content := files{"a": "1", "b": "2", "dir/sub/file": "3", "link": "-> dir"}
	rename := func() error { return os.Rename("dir", "moved") }
	link := func() error { return os.Link("dir/sub/file", "second") }
	for _, tc := range []struct {
		name    string
		change  func() error
		options Options
		want    []string
	}{
		{name: "nothing", change: func() error { return nil }},
		{name: "mode", change: func() error { return os.Chmod("dir/sub/file", 0o600) }, want: []string{"modified dir/sub/file"}},
		{name: "xattr", change: func() error { return unix.Setxattr("a", "user.x", nil, 0) }, want: []string{"modified a"}},
		{name: "odd name", change: func() error { return os.Rename("a", treetest.OddName) }, want: []string{"renamed " + treetest.OddName + " from a"}},
		{name: "symlink is not followed", change: func() error { return os.Remove("link") }, want: []string{"removed link"}},
		{
			name:   "removed tree",
			change: func() error { return os.RemoveAll("dir") },
			want:   []string{"removed dir", "removed dir/sub", "removed dir/sub/file"},
		},
		{
			name:   "file becomes a directory",
			change: func() error { return errors.Join(os.Remove("a"), os.MkdirAll("a/new", 0o755)) },
			want:   []string{"removed a", "added a", "added a/new"},
		},
		{
			name:   "exchange",
			change: func() error { return unix.Renameat2(unix.AT_FDCWD, "a", unix.AT_FDCWD, "b", unix.RENAME_EXCHANGE) },
			want:   []string{"renamed a from b", "renamed b from a"},
		},
		{name: "renamed tree", change: rename, want: []string{"renamed moved from dir"}},
		{
			name: "below the longest path", change: func() error { return os.Remove("dir/sub/file") }, options: Options{MaxPath: 3},
		},
		{name: "link", change: link, want: []string{"modified dir/sub/file", "added second"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			before, after := around(t, content, tc.change)
			expectDiff(t, before, after, tc.options, tc.want...)
		})
	}
}

// A tool that compares sizes and mtimes misses this.
func TestRewriteThatKeepsSizeAndMtimeIsFound(t *testing.T) {
	before, after := around(t, files{"file": "old"}, func() error {
		info, err := os.Stat("file")
		if err != nil {
			return err
		}
		return errors.Join(os.WriteFile("file", []byte("new"), 0o644), os.Chtimes("file", info.ModTime(), info.ModTime()))
	})
	expectDiff(t, before, after, Options{}, "modified file")
}

func TestSmallWriteToALargeFileGivesASmallRange(t *testing.T) {
	const size, at = 9 << 20, 5 << 20
	dir := clustertest.Dir(t)
	clustertest.Write(t, dir, files{"file": strings.Repeat("x", size)})
	clustertest.Remount(t) // so that no write-back overlaps the snapshot
	before := clustertest.Snapshot(t, dir, "before")
	treetest.Must(t, writeAt(dir+"/file", "y", at))
	changes, err := paths(t.Context(), before, clustertest.Snapshot(t, dir, "after"), Options{})
	treetest.Must(t, err)

	if len(changes) != 1 || len(changes[0].Ranges) != 1 {
		t.Fatalf("got %+v, want one range", changes)
	}
	if r := changes[0].Ranges[0]; r.Offset > at || r.End <= at || r.End-r.Offset > size/2 {
		t.Errorf("the range of a byte at %d is %+v", at, r)
	}
}

func TestDiffOfASubdirectoryNamesNothingOutsideIt(t *testing.T) {
	before, after := around(t, files{"tree/leaving": "1", "coming": "2", "other": "3"}, func() error {
		return errors.Join(os.Rename("tree/leaving", "left"), os.Rename("coming", "tree/came"), os.Link("other", "tree/link"))
	})
	expectDiff(t, before+"/tree", after+"/tree", Options{}, "added came", "removed leaving", "added link")
}

func TestPathsLongerThanPathMaxAreCompared(t *testing.T) {
	deep := strings.Repeat(strings.Repeat("d", 255)+"/", unix.PathMax/256+1)
	dir := clustertest.Dir(t)
	root, err := os.OpenRoot(dir)
	treetest.Must(t, err)
	defer func() { treetest.Must(t, root.Close()) }()
	treetest.Must(t, root.MkdirAll(deep, 0o755), root.WriteFile(deep+"file", []byte("old"), 0o644))
	before := clustertest.Snapshot(t, dir, "before")
	treetest.Must(t, root.WriteFile(deep+"file", []byte("new"), 0o644))

	expectDiff(t, before, clustertest.Snapshot(t, dir, "after"), Options{}, "modified "+deep+"file")
}

func TestOnlySnapshotsOfOneDirectoryAreCompared(t *testing.T) {
	live, other := clustertest.Dir(t), clustertest.Dir(t)
	snapshot := clustertest.Snapshot(t, live, "s")
	for to, want := range map[string]string{
		t.TempDir():                         "is not in a snapshot",
		live + "/.snap/missing":             "no such file",
		clustertest.Snapshot(t, other, "s"): "not of the same directory",
	} {
		_, err := paths(t.Context(), snapshot, to, Options{})
		errtest.Contains(t, err, want)
	}
}

func TestCancelledDiffFails(t *testing.T) {
	before, after := around(t, files{"a": "", "b": ""}, func() error { return errors.Join(os.Remove("a"), os.Remove("b")) })
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := paths(ctx, before, after, Options{}); !errors.Is(err, context.Canceled) {
		t.Errorf("got %v", err)
	}
}

func TestASnapshotIsComparedWithTheLiveTree(t *testing.T) {
	live := clustertest.Dir(t)
	treetest.Must(t, os.MkdirAll(live+"/a/b", 0o755), os.Mkdir(live+"/c", 0o755),
		os.WriteFile(live+"/a/b/file", []byte("old"), 0o644), os.Link(live+"/a/b/file", live+"/c/link"))
	snapshot := clustertest.Snapshot(t, live, "s")
	expectDiff(t, snapshot, live, Options{})

	treetest.Must(t, os.WriteFile(live+"/c/link", []byte("new"), 0o644))
	expectDiff(t, snapshot, live, Options{}, "modified a/b/file", "modified c/link")
}
