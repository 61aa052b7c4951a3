package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
	"github.com/capstan-fs/capstan/mds"
)

// rankUsage is what `capstan daemon mds.X rank` reports.
type rankUsage struct {
	Core   mds.Counts
	Memory mds.Memory
}

func rankUsages(t *testing.T, c *harness.Cluster) (all []rankUsage) {
	t.Helper()
	for _, p := range c.Procs() {
		if strings.HasPrefix(p.Name, "mds.") {
			var u rankUsage
			must(t, json.Unmarshal([]byte(c.Must("daemon", p.Name, "rank", "--json")), &u))
			all = append(all, u)
		}
	}
	return all
}

func sumOverRanks(t *testing.T, c *harness.Cluster, of func(rankUsage) int) (sum int) {
	t.Helper()
	for _, u := range rankUsages(t, c) {
		sum += of(u)
	}
	return sum
}

// awaitPurge looks the paths up and returns a function that waits until their inodes have left the
// ranks' caches, which trim nothing in these tests.
func awaitPurge(t *testing.T, c *harness.Cluster, paths ...string) func() {
	t.Helper()
	inos := map[string]string{}
	for _, path := range paths {
		var st unix.Stat_t
		must(t, unix.Stat(path, &st))
		inos[path] = fmt.Sprintf("%#x", st.Ino)
		c.Must("caps", inos[path])
	}
	return func() {
		for path, ino := range inos {
			testkit.Await(t, path+" is purged", func() bool {
				_, err := c.Run("caps", ino)
				return err != nil
			})
		}
	}
}

// withAndWithoutPrune runs a test on this kernel and on one without NOTIFY_PRUNE.
func withAndWithoutPrune(t *testing.T, test func(*testing.T)) {
	t.Run("native", test)
	t.Run("7.27", func(t *testing.T) {
		t.Setenv("CAPSTAN_FUSE_PROTOCOL", "7.27")
		test(t)
	})
}

func openOPath(t *testing.T, path string) int {
	t.Helper()
	fd, err := unix.Open(path, unix.O_PATH|unix.O_CLOEXEC, 0)
	must(t, err)
	t.Cleanup(func() { must(t, unix.Close(fd)) })
	return fd
}

func TestRecalledCapsComeBackWhileTheKernelKnowsTheInodes(t *testing.T) {
	withAndWithoutPrune(t, func(t *testing.T) {
		c := harness.Up(t, harness.Args("--mds-max-caps-per-client", "1000", "--session-validity", "3s"))
		a, b := c.Mount(), c.Mount()
		must(t, errors.Join(os.Mkdir(a+"/kept", 0o755), os.Mkdir(a+"/removed", 0o750)))
		kept, removed := openOPath(t, a+"/kept"), openOPath(t, a+"/removed")
		must(t, fill(a+"/files", 1))
		purged := awaitPurge(t, c, a+"/removed")
		for i := range 370 {
			must(t, os.MkdirAll(filepath.Join(a, fmt.Sprint(i), "d/d"), 0o755))
		}
		testkit.Await(t, "caps are given back", func() bool {
			return !slices.ContainsFunc(rankUsages(t, c), func(u rankUsage) bool { return u.Memory.Caps > 1010 })
		})
		if os.Getenv("CAPSTAN_TEST_RANKS") == "" { // with several, its rank may be under the limit
			testkit.Await(t, "the oldest file's cap is given back", func() bool {
				for range 50 { // its flush may have made it younger than the first directories
					_, err := os.MkdirTemp(a, "")
					must(t, err)
				}
				return !strings.Contains(c.Must("caps", "/files/file-0"), a)
			})
		}
		must(t, os.WriteFile(b+"/files/file-0", []byte("new"), 0o644))
		if data, err := os.ReadFile(a + "/files/file-0"); string(data) != "new" {
			t.Errorf("after another host's write the file reads %q, %v", data, err)
		}

		must(t, errors.Join(os.Chmod(b+"/kept", 0o711), os.WriteFile(b+"/kept/new", nil, 0o644), os.Remove(b+"/removed")))
		var st unix.Stat_t
		if err := unix.Fstat(kept, &st); err != nil || st.Mode&0o777 != 0o711 {
			t.Errorf("after another host's chmod: mode %o, %v", st.Mode, err)
		}
		must(t, unix.Fstatat(kept, "new", &st, 0))
		if path, err := os.Readlink(fmt.Sprint("/proc/self/fd/", kept)); path != a+"/kept" {
			t.Errorf("the directory's path is %q, %v", path, err)
		}

		if os.Getenv("CAPSTAN_TEST_RANKS") == "" { // migrations postpone purges
			purged()
		}
		if err := unix.Fstat(removed, &st); err != nil || st.Nlink != 0 || st.Mode&0o777 != 0o750 {
			t.Errorf("removed directory: %d links, mode %o, %v", st.Nlink, st.Mode, err)
		}
		if err := unix.Mkdirat(removed, "x", 0o755); !errors.Is(err, unix.ENOENT) {
			t.Errorf("mkdir in a removed directory: %v, want ENOENT", err)
		}
		if names, err := os.ReadDir(fmt.Sprint("/proc/self/fd/", removed)); len(names) != 0 || err != nil && !errors.Is(err, unix.ENOENT) {
			t.Errorf("listing of a removed directory: %v, %v", names, err)
		}
	})
}

func TestFilesDeletedByAnotherHostArePurged(t *testing.T) {
	withAndWithoutPrune(t, func(t *testing.T) {
		// Ranks are fixed, because migrations postpone purges.
		c := harness.Up(t, harness.Args("--ranks", max("1", os.Getenv("CAPSTAN_TEST_RANKS"))))
		a, b := c.Mount(), c.Mount()
		for _, name := range []string{"plain", "linked", "moved-here", "moved-there", "replaced", "new", "held"} {
			must(t, os.WriteFile(filepath.Join(a, name), []byte(name), 0o644))
		}
		purged := awaitPurge(t, c, a+"/plain", a+"/linked", a+"/moved-here", a+"/moved-there", a+"/replaced")
		held := openOPath(t, a+"/held")
		must(t, errors.Join(os.Link(a+"/linked", a+"/link"), os.Rename(a+"/moved-here", a+"/here"),
			os.Rename(b+"/moved-there", b+"/there"), os.Rename(b+"/new", b+"/replaced")))
		for _, name := range []string{"held", "plain", "linked", "link", "here", "there"} {
			must(t, os.Remove(filepath.Join(b, name)))
		}
		purged()
		if data, err := os.ReadFile(fmt.Sprint("/proc/self/fd/", held)); string(data) != "held" {
			t.Errorf("a deleted file behind an O_PATH descriptor reads %q, %v", data, err)
		}
	})
}

func signalOSDs(t *testing.T, c *harness.Cluster, sig syscall.Signal) {
	t.Helper()
	for _, p := range c.Procs() {
		if strings.HasPrefix(p.Name, "osd.") {
			must(t, syscall.Kill(p.PID, sig))
		}
	}
}

func TestStoppedOSDsThrottleUpdatesAndEvictNobody(t *testing.T) {
	if !long() {
		t.Skip("long: CAPSTAN_REAL=1")
	}
	const deadline, updates = 2 * time.Second, 3000
	c := harness.Up(t, harness.Args("--mds-cache-memory", "96MiB", "--revoke-deadline", deadline.String(),
		"--ranks", max("1", os.Getenv("CAPSTAN_TEST_RANKS"))))
	a, b := c.Mount(), c.Mount()
	must(t, os.WriteFile(a+"/updated", nil, 0o644))
	// Files are open in other processes only: a child of this one would flush them when it starts.
	writer := exec.Command("tee", b+"/buffered")
	input, err := writer.StdinPipe()
	must(t, errors.Join(err, writer.Start()))
	_, err = io.WriteString(input, "da")
	must(t, err)
	testkit.Await(t, "the first write", func() bool {
		st, err := os.Stat(b + "/buffered")
		return err == nil && st.Size() == 2
	})
	c.Must("sync", a)
	c.Must("sync", b)
	signalOSDs(t, c, syscall.SIGSTOP)
	defer signalOSDs(t, c, syscall.SIGCONT)
	_, err = io.WriteString(input, "ta")
	must(t, err)

	var done atomic.Int64
	var work errgroup.Group
	work.Go(func() error {
		for ; done.Load() < updates; done.Add(1) {
			if err := unix.Setxattr(a+"/updated", "user.x", make([]byte, 1500), 0); err != nil {
				return err
			}
		}
		return nil
	})
	testkit.Await(t, "health reports throttling", func() bool {
		out, err := c.Run("health")
		return err != nil && strings.Contains(out, "RANK_THROTTLED")
	})
	work.Go(func() error { // needs a flush by the other mount
		data, err := exec.Command("cat", a+"/buffered").Output()
		if err == nil && string(data) != "data" {
			err = fmt.Errorf("read %q", data)
		}
		return err
	})
	time.Sleep(deadline * 3 / 2)
	if n := done.Load(); n > updates/2 {
		t.Errorf("%d updates of 1500 bytes were accepted", n)
	}
	if why := c.Why(); !strings.Contains(why, "updates are throttled") {
		t.Errorf("why does not name the journal:\n%s", why)
	}
	signalOSDs(t, c, syscall.SIGCONT)
	must(t, errors.Join(work.Wait(), input.Close(), writer.Wait()))
	if n := sumOverRanks(t, c, func(u rankUsage) int { return int(u.Core.Evictions) }); n != 0 {
		t.Errorf("%d evictions", n)
	}
}
