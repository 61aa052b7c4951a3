package main

import (
	"os"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
)

func TestChangedFilesAndHashOfASubmission(t *testing.T) {
	harness.Need(t, "git")
	t.Chdir(t.TempDir())
	t.Setenv("CAPSTAN_BASE", "")
	run := func(args ...string) {
		t.Helper()
		if _, err := git(append([]string{"-c", "user.name=test", "-c", "user.email=test@localhost"}, args...)...); err != nil {
			t.Fatal(err)
		}
	}
	commit := func(file, date string) {
		t.Helper()
		t.Setenv("GIT_COMMITTER_DATE", date)
		if err := os.WriteFile(file, nil, 0o644); err != nil {
			t.Fatal(err)
		}
		run("add", file)
		run("commit", "-m", file)
	}
	want := func(when string, files ...string) {
		t.Helper()
		if _, got, err := changedFiles(); err != nil || !slices.Equal(got, files) {
			t.Errorf("%s: got %q and %v, want %q", when, got, err, files)
		}
	}

	run("init")
	commit("a", "2026-01-01T00:00:00Z")
	want("in the first commit", "a")
	commit("b b", "2026-01-02T00:00:00Z")
	commit("c", "2026-01-02T02:00:00Z")
	run("update-ref", "refs/remotes/origin/main", "HEAD")
	want("in a clone of the submission", "b b", "c")
	commit("d", "2026-01-02T03:00:00Z")
	want("ahead of origin/main", "d")
	t.Setenv("CAPSTAN_BASE", "HEAD~2")
	want("with a named base", "c", "d")

	for file, changes := range map[string]bool{"e.go": true, "e.md": false} {
		before, err := treeHash()
		commit(file, "2026-01-02T04:00:00Z")
		after, errAfter := treeHash()
		if err != nil || errAfter != nil || (after != before) != changes {
			t.Errorf("%s takes the hash from %s to %s: %v, %v", file, before, after, err, errAfter)
		}
	}
}
