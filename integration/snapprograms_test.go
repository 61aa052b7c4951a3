package integration

import (
	"errors"
	"fmt"
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/internal/testkit/treetest"
)

func TestSnapshotsActLikeAReadOnlyMount(t *testing.T) {
	c := snapCluster(t)
	a, b := c.Mount(), c.Mount()
	sh(t, a, "mkdir -p d/sub; touch d/{1..20}; mkdir d/.snap/one d/.snap/two")
	numbers := map[float64]string{}
	for line := range strings.Lines(sh(t, b, `find d d/.snap -printf '%i %p\n'; find d/.snap/one -name 7 -exec stat -c '%i %n' {} +`)) {
		var ino uint64
		var path string
		_, err := fmt.Sscan(line, &ino, &path)
		must(t, err)
		fits := ino < 1<<53 || path == "d/.snap" && uint64(float64(ino)) == ino
		if other, met := numbers[float64(ino)]; !fits || met && other != path {
			t.Errorf("%s has the number %#x, which a double does not tell from that of %q", path, ino, other)
		}
		numbers[float64(ino)] = path
	}

	for _, call := range []struct {
		from, to string
		want     error
	}{
		{".snap/one/1", "moved", unix.EXDEV}, {"1", ".snap/one/moved", unix.EXDEV}, {".snap/one/1", ".snap/one/moved", unix.EROFS},
		{".snap", "moved", unix.EBUSY}, {"sub", ".snap/sub", unix.EROFS},
	} {
		if err := unix.Rename(b+"/d/"+call.from, b+"/d/"+call.to); !errors.Is(err, call.want) {
			t.Errorf("rename %s to %s: %v, want %v", call.from, call.to, err, call.want)
		}
	}
	shellIn(t, b, "busy", "rmdir d/.snap")

	times := func(mount string) string { return sh(t, mount, "stat -c '%.9Y %.9Z' d/.snap") }
	for _, change := range []string{"mkdir d/.snap/three", "rmdir d/.snap/one"} {
		before := times(a)
		testkit.Await(t, "the same times on both mounts", func() bool { return times(b) == before })
		sh(t, a, change)
		if times(a) <= before {
			t.Errorf("%s has moved the times of .snap from %s to %s", change, before, times(a))
		}
	}

	// A name that a mount has just used is leased to it.
	sh(t, a, "echo new >d/1")
	sh(t, b, `for i in $(seq 300); do test -e d/.snap/two/1; done; rmdir "$1/d/.snap/two"; test ! -e d/.snap/two
		mkdir "$1/d/.snap/two"; grep -q new d/.snap/two/1`, a)
}

func TestHandlesAndDescriptorsInSnapshotsOutliveTheMountProcess(t *testing.T) {
	c := snapCluster(t, harness.Among(2), harness.Secure())
	m := c.Mount("-o", "restart")
	files := []string{"same/deep/f", "deleted/deep/f", "renamed/deep/f", "same/moved", "same/linked"}
	sh(t, m, `mkdir -p top/{same,deleted,renamed}/deep other; cd top; for f; do echo $f >$f; done; ln -s target link; mkfifo fifo
		mv same/linked ../other; ln ../other/linked same`, files...)
	snap := takeSnapshot(t, m+"/top", "s")
	takeSnapshot(t, m+"/top", "later")
	handles := map[string]unix.FileHandle{}
	for _, name := range append(files, ".", "..", "deleted/deep") {
		handles[name] = handleOf(t, snap+"/"+name)
	}
	descriptors := map[string]int{}
	for _, name := range append(files, "link", "fifo", "deleted") {
		fd, err := unix.Open(snap+"/"+name, unix.O_PATH|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
		must(t, err)
		descriptors[name] = fd
		defer func() { must(t, unix.Close(fd)) }()
	}
	sh(t, m, "cd top; rm -r deleted; mv renamed same/new-name; mv same/moved ../other; mkdir .snap/stored")

	c.Must("mount", "--takeover", m)
	for name, fd := range descriptors {
		var got unix.Statx_t
		var want unix.Stat_t
		err := unix.Statx(fd, "", unix.AT_EMPTY_PATH|unix.AT_STATX_FORCE_SYNC, unix.STATX_INO, &got)
		must(t, unix.Lstat(snap+"/"+name, &want))
		if err != nil || got.Ino != want.Ino {
			t.Errorf("after the takeover, %s has the number %#x, want %#x: %v", name, got.Ino, want.Ino, err)
		}
	}
	key := createKey(c, "gateway", "--path", "/top")
	for name, h := range handles {
		fresh := c.Mount("--conf", key)
		text, _, err := readHandle(t, fresh, h)
		if err != nil || text != "" && text != name+"\n" {
			t.Errorf("the handle of %s on another mount: %q, %v", name, text, err)
		}
		c.Unmount(fresh)
	}
	for _, outside := range [][]string{{"--subdir", "/other"}, {"--subdir", "/top/.snap/later"}, {"--conf", createKey(c, "other", "--path", "/other")}} {
		if _, _, err := readHandle(t, c.Mount(outside...), handles[files[0]]); !errors.Is(err, unix.ESTALE) {
			t.Errorf("a mount with %v opens a handle from outside: %v", outside, err)
		}
	}
}

// TestTheBackupGuide runs the commands of the guide for two nights, and restores the second.
func TestTheBackupGuide(t *testing.T) {
	for _, tool := range []string{"tar", "restic", "borg"} {
		need(t, tool)
	}
	c := snapCluster(t, harness.Secure())
	m, store := c.Mount(), t.TempDir()
	sh(t, mkdir(t, m+"/home"), snapSample)
	key := createKey(c, "backup", "--ro")
	page, err := os.ReadFile("../docs/guides/backup.md")
	must(t, err)
	source := mkdir(t, store+"/source")
	script := func(beginning string) string {
		_, rest, found := strings.Cut(string(page), "```sh\n"+beginning)
		if !found {
			t.Fatalf("the guide has no commands that begin with %q", beginning)
		}
		commands, _, _ := strings.Cut(beginning+rest, "```")
		paths := strings.NewReplacer("/mnt/night", source, "/mnt/a/", m+"/", "/backup", store, "backup.conf", key, "capstan ", harness.Binary(t)+" ")
		return "export RESTIC_PASSWORD=x BORG_PASSPHRASE=x RESTIC_CACHE_DIR=$PWD/cache BORG_BASE_DIR=$PWD\n" + paths.Replace(commands)
	}
	sh(t, store, "export RESTIC_PASSWORD=x BORG_BASE_DIR=$PWD; restic -q -r restic init --no-cache; borg init -e none borg")
	var want treetest.Tree
	var said string
	for _, night := range []string{"monday", "tuesday"} {
		sh(t, m+"/home", "echo $1 >night", night)
		want = fullListing(t, takeSnapshot(t, m+"/home", night))
		said = sh(t, store, "NIGHT=$1; exec 2>&1; "+script("capstan mount --conf backup.conf --subdir"), night)
	}
	if !strings.Contains(said, "0 new,     1 changed") {
		t.Errorf("restic has not recognised the files of the night before:\n%s", said)
	}
	sh(t, store, "NIGHT=tuesday; "+script("mkdir /mnt/a/from-"))
	for _, tool := range []string{"tar", "restic", "borg"} {
		sh(t, m, "chmod --reference home from-$1; touch -r home from-$1", tool) // only tar restores the top itself
		wantListing(t, m+"/from-"+tool, want)
	}

	night := c.Mount("--subdir", "/home/.snap/tuesday", "-o", "restart")
	c.Must("mount", "--takeover", night)
	sh(t, night, `grep -q tuesday night; test ! -w night; test "$(stat -c %i night)" = "$(stat -c %i "$1/home/night")"`, m)
	refuses(t, c, []string{"in a snapshot"}, "purge", night, "--unused", "1s")
	sh(t, m, "rmdir home/.snap/tuesday")
	testkit.Await(t, "ESTALE", func() bool { _, err := os.ReadFile(night + "/night"); return errors.Is(err, unix.ESTALE) })
	c.Unmount(night)
}
