package integration

import (
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

// storedMoves are files that 0.6.0 or later has moved to another pool: a clone, a sparse file with two
// names, and the version of a snapshot. It also has the record of a migration that failed.
type storedMoves struct {
	t        *testing.T
	c        *harness.Cluster
	listings map[string]treetest.Tree
}

func (s *storedMoves) write(mnt string) {
	t, c := s.t, s.c
	addPool(t, c, mnt, "archive", "size=1")
	sh(t, mnt, `mkdir -p moves/origin moves/d; cd moves; seq 30000 >origin/shared; mkdir origin/.snap/s
		seq 50000 >d/sparse; truncate -s 9M d/sparse; echo end >>d/sparse; ln d/sparse d/link`)
	c.Must("snap", "clone", mnt+"/moves/origin/.snap/s", mnt+"/moves/d/clone")
	takeSnapshot(t, mnt+"/moves/d", "before")
	sh(t, mnt+"/moves/d", `echo after the snapshot | dd of=sparse conv=notrunc,fsync status=none`)
	if summary := migrate(t, c, mnt+"/moves/d", "--pool", "archive"); summary.Skipped != 0 {
		t.Fatalf("the release says %v", summary)
	}
	authRefused(t, c, "the data pools are", "migrate", mnt+"/moves/d", "--pool", "misspelt", "--record", "nightly")
	s.listings = map[string]treetest.Tree{}
	for _, dir := range []string{"/moves/d", "/moves/d/.snap/before"} {
		s.listings[dir] = treetest.Read(t, mnt+dir, portableAspects)
	}
}

func (s *storedMoves) checkAndRemove(mnt string) {
	t, c := s.t, s.c
	saysEventually(t, c, []string{"MIGRATE_FAILING", "migration nightly"}, "health")
	c.Must("migrate", "--forget", "nightly")
	check := func(pool string) {
		t.Helper()
		wantLayout(t, mnt+"/moves/d/link", fileLayout, "pool="+pool)
		wantLayout(t, mnt+"/moves/d/clone/shared", fileLayout, "pool="+pool)
		for dir, want := range s.listings {
			treetest.Equal(t, treetest.Read(t, mnt+dir, portableAspects), want)
		}
	}
	check("archive")
	migrate(t, c, mnt+"/moves/d", "--pool", "data")
	check("data")
	sh(t, mnt, `rmdir moves/d/.snap/before moves/origin/.snap/s; rm -r moves`)
}

// storedSoftLimit is a directory whose grace period runs, as is possible since 0.6.0.
type storedSoftLimit struct {
	t *testing.T
	c *harness.Cluster
}

func (s *storedSoftLimit) write(mnt string) {
	dir := mkdir(s.t, mnt+"/soft")
	s.c.Must("quota", "set", dir, "--bytes", "32MiB", "--soft-bytes", "64KiB")
	must(s.t, writeSynced(dir+"/f", make([]byte, 128<<10)))
	saysEventually(s.t, s.c, []string{"until "}, "quota", "report", dir)
}

func (s *storedSoftLimit) checkAndRemove(mnt string) {
	saysEventually(s.t, s.c, []string{"64 KiB", "until "}, "quota", "report", mnt+"/soft")
	sh(s.t, mnt, "rm -r soft")
}
