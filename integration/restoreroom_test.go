package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/printed"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestRestoreOnAFullCluster(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "1", "--osd-size", "128MiB"))
	m := c.Mount()
	dir := mkdir(t, m+"/work")
	sh(t, dir, "head -c 8M /dev/urandom >results; head -c 8M /dev/urandom >input; seq 9 >log")
	snap, want := takeSnapshot(t, dir, "good"), fullListing(t, dir)
	sh(t, dir, "rm results; mv input renamed; head -c 30M /dev/urandom >>log")
	shellIn(t, dir, "No space left", "dd if=/dev/urandom of=runaway bs=1M conv=fsync status=none")
	refuses(t, c, []string{"no room", "--no-backup"}, "snap", "restore", snap)
	fillWithMetadata(t, c, m) // then there are no snapshots either

	refuses(t, c, []string{"no room", "--no-backup"}, "snap", "restore", snap)
	out, err := c.Run("snap", "restore", "--dry-run", snap) // it reports the lack of room if it gets a snapshot
	if !strings.Contains(out, "added     results") || !strings.Contains(out, "removed   runaway") {
		t.Errorf("the dry run: %v: %s", err, out)
	}
	sh(t, dir, `test "$(echo * .snap/*)" = "log renamed runaway .snap/good"`)
	r := resultOf[printed.Restored](t, c, "snap", "restore", "--no-backup", snap)
	if r.Discarded != 2 || r.Before != "" || r.Bytes > 9<<20 {
		t.Errorf("got %+v", r)
	}
	wantListing(t, dir, want)
	sh(t, dir, `test "$(ls .snap)" = good`)
}

func TestAUserRestoresAtTheLimit(t *testing.T) {
	c := snapCluster(t)
	m := c.Mount("-o", "allow_other")
	sh(t, m, "mkdir home; install -d -o 1001 -g 1001 home/u")
	c.Must("quota", "set", m+"/home", "--default-user", "--bytes", "8MiB", "--files", "6")
	home := m + "/home/u"
	userRuns(t, 1001, home, "", "head -c 3M /dev/urandom >thesis; mkdir d; touch d/f")
	takeSnapshot(t, home, "good")
	want := fullListing(t, home)
	userRuns(t, 1001, home, "", "rm thesis; mv d e; head -c 7M /dev/urandom >junk; touch x y; sync junk")

	restore := programForUsers(t) + " snap restore .snap/good"
	userRuns(t, 1001, home, "--no-backup", restore)
	userRuns(t, 1001, home, "", `test "$(echo * .snap/*)" = "e junk x y .snap/good"`)
	userRuns(t, 1001, home, "", restore+" --no-backup")
	wantListing(t, home, want)
}

func TestAnIncompleteMirrorShowsEverywhere(t *testing.T) {
	c := snapCluster(t, harness.Args("--ranks", "1", "--standbys", "0"))
	m := c.Mount()
	sh(t, m, "mkdir -p from/gone; touch from/gone/f")
	c.Must("mirror", m+"/from", m+"/to")
	sh(t, m, "mkdir to/gone/.snap/mine; rm -r from/gone; echo new >from/f")
	refuses(t, c, []string{"gone: ", "it has snapshots", "lacks gone", "the round is incomplete"}, "mirror", m+"/from", m+"/to")
	sh(t, resultOf[printed.Round](t, c, "mirror", "--status", m+"/from", m+"/to").Snapshot, "grep -q new f")
	saysEventually(t, c, []string{"MIRROR_INCOMPLETE", "/to"}, "health")
	for path, role := range map[string]string{"/from": "source", "/to": "target"} {
		if counterOf(t, c, "mds.a", fmt.Sprintf(`mds_mirror_lag_seconds\S*path=%q\S*role=%q`, path, role)) <= 0 {
			t.Errorf("no metric has the lag of %s", path)
		}
	}

	must(t, os.Remove(m+"/to/gone/.snap/mine"))
	c.Must("mirror", m+"/from", m+"/to")
	wantListing(t, m+"/to", fullListing(t, m+"/from"))
	if out, _ := c.Run("health"); strings.Contains(out, "MIRROR") {
		t.Errorf("health says %s", out)
	}
}

// The space of deleted files returns after the purge has ended, and only then can it record its run.
func TestAPurgeOfAFullClusterRecordsItsRun(t *testing.T) {
	c := snapCluster(t, harness.Args("--osds", "1", "--osd-size", "128MiB"))
	m := c.Mount()
	shellIn(t, mkdir(t, m+"/scratch"), "No space left", "dd if=/dev/urandom of=runaway bs=1M conv=fsync status=none")
	fillWithMetadata(t, c, m)
	c.Unmount(m)
	time.Sleep(2 * time.Second) // the file must be unused for a second
	out := c.Must("purge", "--direct", "/scratch", "--unused", "1s", "--apply", "--record", "nightly")
	if !strings.Contains(out, "deleted 1 of ") {
		t.Errorf("it says %s", out)
	}
	c.Must("purge", "--forget", "nightly")
}

// fillWithMetadata makes numbered directories in dir until health reports a full OSD. A refusal alone does not
// show that the OSD stays full, since the rank may still free some space.
func fillWithMetadata(t *testing.T, c *harness.Cluster, dir string) {
	t.Helper()
	dirs := 0
	testkit.Await(t, "a full OSD", func() error {
		var err error
		for ; err == nil; dirs++ {
			name := fmt.Sprint(dir, "/", dirs)
			if err = os.Mkdir(name, 0o755); err == nil {
				err = unix.Setxattr(name, "user.x", noise(byte(dirs), 60_000), 0)
			}
			time.Sleep(10 * time.Millisecond)
		}
		if out, _ := c.Run("health"); !strings.Contains(out, "OSD_FULL") { // it exits with 1 or 2 anyway
			return fmt.Errorf("after %w, health says %s", err, out)
		}
		return nil
	})
}
