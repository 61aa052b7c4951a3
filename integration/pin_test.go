package integration

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func setPin(dir, rank string) error { return unix.Setxattr(dir, "ceph.dir.pin", []byte(rank), 0) }

// A directory that is pinned to another rank while it is empty is served by that rank: two mounts
// work in it, locks go between them, and each rank that dies is replaced without the other's
// directories, or what they hold, noticing more than a pause.
func TestAPinnedDirectory(t *testing.T) {
	t.Parallel()
	harness.NeedMount(t)
	c := harness.Up(t, harness.Args("--ranks", "2", "--standbys", "2"))
	a, b := c.Mount(), c.Mount()
	held := awaitHolders(t, c, 2, 2)
	pin := func(dir, rank string, want error) {
		t.Helper()
		if err := setPin(dir, rank); !errors.Is(err, want) {
			t.Fatalf("pin %s to %s: %v, want %v", filepath.Base(dir), rank, err, want)
		}
	}
	in := func(m string, names ...string) string { return filepath.Join(append([]string{m, "d"}, names...)...) }
	put := func(path, text string) {
		t.Helper()
		must(t, os.WriteFile(path, []byte(text), 0o644))
	}
	same := func(path, text string) {
		t.Helper()
		if got, err := os.ReadFile(path); err != nil || string(got) != text {
			t.Errorf("%s: %q, %v", path, got, err)
		}
	}
	must(t, os.Mkdir(in(a), 0o755))
	if _, err := os.Stat(in(b, "f")); !os.IsNotExist(err) { // b believes that from now on
		t.Fatal(err)
	}
	pin(in(a), "7", unix.EINVAL)
	pin(in(a), "1", nil)
	if got := vxattr(t, in(b), "pin"); got != "1" {
		t.Errorf("pin %q", got)
	}
	put(in(a, "f"), "one")
	same(in(b, "f"), "one")
	must(t, os.Mkdir(in(b, "sub"), 0o755))
	must(t, os.Rename(in(b, "f"), in(b, "sub", "g")))
	same(in(a, "sub", "g"), "one")
	must(t, os.Link(in(a, "sub", "g"), in(a, "twin")))
	must(t, os.Rename(in(a), filepath.Join(a, "e"))) // its name is rank 0's to change
	same(filepath.Join(b, "e", "twin"), "one")
	must(t, os.Rename(filepath.Join(b, "e"), in(b)))
	if out := c.Must("fs", "subtrees", "--dir", c.Dir); !strings.Contains(out, "rank 1   /d") {
		t.Errorf("fs subtrees says\n%s", out)
	}
	must(t, os.Mkdir(filepath.Join(a, "above"), 0o755))
	must(t, os.Rename(in(a), filepath.Join(a, "above", "d")))
	must(t, os.Rename(filepath.Join(a, "above"), filepath.Join(a, "over"))) // rank 1 has nothing to do with that, and knows
	testkit.Await(t, "fs subtrees shows where the directory is", func() bool {
		return strings.Contains(c.Must("fs", "subtrees", "--dir", c.Dir), "rank 1   /over/d")
	})
	must(t, os.Rename(filepath.Join(a, "over", "d"), in(a)))
	must(t, os.Remove(filepath.Join(a, "over")))

	// A lock that is held and one that is waited for outlive the rank.
	put(in(a, "lock"), "")
	won := make(chan *os.File)
	flock(t, in(a, "lock"), won)
	holder := <-won
	flock(t, in(b, "lock"), won)
	for _, path := range []string{in(b, "lock"), "/d/lock"} { // whichever rank has it is asked
		testkit.Await(t, "the locks of "+path+" show a holder and a waiter", func() bool {
			has, waits := fileLocks(t, c, path)
			return len(has) == 1 && len(waits) == 1
		})
	}
	if out := c.Must("caps", "--json", "--dir", c.Dir, "/d/lock"); !strings.Contains(out, `"rank": 1`) {
		t.Errorf("caps says\n%s", out)
	}
	refuses(t, c, []string{held[0], "no such name"}, "caps", "--dir", c.Dir, "--rank", "0", "/d/lock")
	c.Kill(held[1])
	put(in(a, "after1"), "two")
	same(in(b, "after1"), "two")
	select {
	case <-won:
		t.Error("two hold one lock")
	default:
	}
	must(t, holder.Close())
	(<-won).Close()
	c.Kill(held[0])
	put(in(b, "after0"), "three") // rank 1 does not care
	put(filepath.Join(b, "top"), "four")
	same(filepath.Join(a, "top"), "four")
	same(in(a, "after0"), "three")
	awaitHolders(t, c, 2, 0)

	// It goes back and forth with what is in it; emptied, it can be removed.
	pin(in(a), "-1", nil) // sub/g and twin are one inode, which stays with its rank
	same(in(b, "twin"), "one")
	pin(in(a), "1", nil)
	if err := unix.Rmdir(in(a)); !errors.Is(err, unix.ENOTEMPTY) {
		t.Errorf("rmdir: %v", err)
	}
	if n := vxattr(t, a, "rfiles"); n != "5" { // sub/g, which is twin and counts once, lock, after1, after0, top
		t.Errorf("%s files below the root", n)
	}
	left, err := os.ReadDir(in(b))
	must(t, err)
	for _, e := range left {
		must(t, os.RemoveAll(in(b, e.Name())))
	}
	pin(in(a), "-1", nil)
	put(in(b, "home"), "five")
	same(in(a, "home"), "five")
	must(t, os.Mkdir(filepath.Join(a, "e"), 0o755))
	pin(filepath.Join(a, "e"), "1", nil)
	must(t, unix.Rmdir(filepath.Join(b, "e")))
	if _, err := os.Stat(filepath.Join(a, "e")); !os.IsNotExist(err) {
		t.Errorf("it is there: %v", err)
	}
}
