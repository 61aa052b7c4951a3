package scratch

import (
	"errors"
	"os"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/internal/testkit/clustertest"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
	"github.com/capstan-fs/capstan/wire"
)

func TestOnlyOldEmptyDirectoriesWithoutSettingsGo(t *testing.T) {
	s := newScene(t, files{"tree/ann/job/out/f": "old"})
	at := func(name string) string { return s.dir + "/tree/" + name }
	stay := []string{"bob", "ann/quota", "ann/labelled", "ann/sticky", "ann/touched", "ann/fifo", "ann/outer/pinned",
		"ann/snapped", "bare.git/HEAD", "bare.git/refs", ".svn/tmp", ".svn/new", "work/.git", "work/logs"}
	for _, name := range append([]string{"ann/job/in"}, stay...) {
		treetest.Must(t, os.MkdirAll(at(name), 0o755))
	}
	treetest.Must(t, unix.Setxattr(at("ann/quota"), "ceph.quota.max_files", []byte("9"), 0),
		unix.Setxattr(at("ann/labelled"), "user.project", []byte("x"), 0),
		unix.Setxattr(at("ann/outer/pinned"), "ceph.dir.pin", []byte("0"), 0),
		unix.Chmod(at("ann/sticky"), 0o1755), unix.Mkfifo(at("ann/fifo/pipe"), 0o600))
	clustertest.Snapshot(t, at("ann/snapped"), "kept")
	clustertest.Snapshot(t, at("ann"), "above")
	s.cutOff()
	treetest.Must(t, os.Chmod(at("ann/touched"), 0o750), os.Chmod(at("bare.git/HEAD"), 0o750), os.Chmod(at(".svn/new"), 0o750),
		os.Chmod(at("work/.git"), 0o750))
	for _, outcome := range []Outcome{Unused, Deleted} {
		s.purge = Purge{Since: s.purge.Since, Jobs: 4, EmptyDirs: true, Apply: outcome == Deleted}
		s.mustRun()
		s.expectOutcomes(outcomes{"tree/ann/job/out/f": outcome, "tree/ann/job/out/": outcome, "tree/ann/job/in/": outcome,
			"tree/ann/job/": outcome})
	}
	for _, name := range stay {
		_, err := os.Stat(at(name))
		treetest.Must(t, err)
	}
	if _, err := os.Stat(at("ann/job")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the job's directory: %v", err)
	}
}

// Such a key cannot tell which empty directories belong to volumes and buckets.
func TestEmptyDirectoriesNeedAnUnrestrictedKey(t *testing.T) {
	s := newScene(t, files{"tree/old": ""})
	treetest.Must(t, os.Chmod(s.dir, 0o755), os.Chmod(s.dir+"/tree", 0o777))
	s.cutOff()
	s.env = clustertest.ClientKey(t, wire.Identity{RootSquash: true})
	s.purge.EmptyDirs = true
	if err := s.run(t.Context()); !errors.Is(err, errRestrictedKey) {
		t.Errorf("the purge has returned %v, want %v", err, errRestrictedKey)
	}
	s.expectOutcomes(outcomes{})
}

func TestEmptyDirectoryBesideAUsedFileStays(t *testing.T) {
	s := newScene(t, files{"tree/ann/code.git/HEAD": "ref", "tree/ann/used": "x"})
	for _, name := range []string{"code.git/refs/heads", "idle"} {
		treetest.Must(t, os.MkdirAll(s.dir+"/tree/ann/"+name, 0o755))
	}
	s.cutOff()
	treetest.Must(t, os.Chmod(s.dir+"/tree/ann/code.git/HEAD", 0o600), os.Chmod(s.dir+"/tree/ann/used", 0o600))
	s.purge.EmptyDirs = true
	s.mustRun()
	s.expectOutcomes(outcomes{"tree/ann/code.git/refs/heads/": Deleted, "tree/ann/idle/": Deleted})
}
