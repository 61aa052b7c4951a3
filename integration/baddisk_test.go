package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// awaitLastThread waits until a process has ended and has released its locks and ports.
func awaitLastThread(t *testing.T, pid int) {
	t.Helper()
	testkit.Await(t, fmt.Sprint("the end of process ", pid), func() bool {
		status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
		return err != nil || strings.Contains(string(status), "State:\tZ") && strings.Contains(string(status), "Threads:\t1\n")
	})
}

func TestHealthSaysWhyAnOSDEnded(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--osd-size", "64MiB"))
	mnt := c.Mount()
	signal := func(sig unix.Signal) func(int) error {
		return func(pid int) error { return unix.Kill(pid, sig) }
	}
	failWrites := func(pid int) error {
		if err := unix.Prlimit(pid, unix.RLIMIT_FSIZE, &unix.Rlimit{}, nil); err != nil {
			return err
		}
		return os.WriteFile(filepath.Join(mnt, "f"), make([]byte, 1<<20), 0o644)
	}
	dir := filepath.Join(c.Dir, "osd.1")
	says := func(parts ...string) {
		t.Helper()
		var out string
		defer func() { t.Log(out) }()
		testkit.Await(t, fmt.Sprintf("health with %q", parts), func() bool {
			out, _ = c.Run("health")
			return !slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(out, part) })
		})
	}
	for _, x := range []struct {
		end    func(pid int) error
		reason []string
	}{
		{signal(unix.SIGKILL), []string{"): its process was killed, "}},
		{signal(unix.SIGABRT), []string{"): it crashed", "crash.txt): SIGABRT"}},
		{failWrites, []string{"): it failed: ", "file too large"}},
		{signal(unix.SIGTERM), []string{"): it was stopped"}},
	} {
		c.Start()
		c.AwaitClean()
		pid := c.Proc("osd.1").PID
		if err := x.end(pid); err != nil {
			t.Fatal(err)
		}
		says(append(x.reason, "osd.1 is down ("+dir+" on ")...)
		awaitLastThread(t, pid) // an OSD gives its reason before it closes its store
	}
	data := filepath.Join(dir, "store", "block")
	if err := os.Rename(data, data+".away"); err != nil {
		t.Fatal(err)
	}
	if out, err := c.Run("osd", "--id", "1", "--data", dir); err == nil {
		t.Fatalf("the OSD has started: %s", out)
	}
	says("it was stopped; it cannot start: ", "block is missing", "every PG has a copy on a running OSD")
	if err := os.Rename(data+".away", data); err != nil {
		t.Fatal(err)
	}
	c.Start()
}

func TestDamageIsReportedByPath(t *testing.T) {
	c := harness.Up(t, harness.Secure(), harness.Args("--osds", "1", "--osd-size", "64MiB"))
	mnt := c.Mount()
	pattern := []byte("these bytes stand once in the file, and nowhere else")
	file := filepath.Join(mnt, "private", "line\nbreak")
	mkdir(t, filepath.Dir(file))
	if err := os.WriteFile(file, append(make([]byte, 256<<10), pattern...), 0o644); err != nil {
		t.Fatal(err)
	}
	c.Must("sync", mnt)
	c.Unmount(mnt)
	c.Stop()
	if n := rot(t, c, "osd.0", pattern); n == 0 {
		t.Fatal("the data is not in the block file")
	}
	c.Start()
	const line = `damaged: /private/line\nbreak (object `
	if out, err := c.Run("pg", "deep-scrub", "all"); err == nil || !strings.Contains(out, line) {
		t.Errorf("the scrub says %v:\n%s", err, out)
	}
	testkit.Await(t, "the path in health", func() bool {
		out, _ := c.Run("health")
		return strings.Contains(out, line)
	})
	out, _ := c.Run("health", "--json")
	var h struct{ Damaged []struct{ PG, Path string } }
	if err := json.Unmarshal([]byte(out), &h); err != nil || len(h.Damaged) != 1 || h.Damaged[0].Path != "/private/line\nbreak" {
		t.Fatalf("%v:\n%s", err, out)
	}
	if out := c.Must("pg", "query", h.Damaged[0].PG); !strings.Contains(out, `/private/line\nbreak`) {
		t.Errorf("pg query says:\n%s", out)
	}
	key := filepath.Join(t.TempDir(), "web.conf")
	c.Must("auth", "create", "web", "--out", key)
	for _, verb := range [][]string{{"health"}, {"health", "--json"}, {"status"}, {"pg", "query", h.Damaged[0].PG}} {
		out, _ := c.Run(append(verb, "--conf", key)...)
		if strings.Contains(out, "private") || verb[0] == "health" && !strings.Contains(out, "OBJECT_DAMAGED") {
			t.Errorf("%q with a client key:\n%s", verb, out)
		}
	}

	c.Kill("osd.0") // once the file is gone, only the count recalls the bad block
	c.Start()
	if err := os.Remove(filepath.Join(c.Mount(), "private", "line\nbreak")); err != nil {
		t.Fatal(err)
	}
	if out, _ := c.Run("health"); !strings.Contains(out, "OSD_BAD_BLOCKS") {
		t.Errorf("after a restart, health says:\n%s", out)
	}
	c.Must("daemon", "osd.0", "clear-bad-reads")
	if out, _ := c.Run("health"); strings.Contains(out, "OSD_BAD_BLOCKS") {
		t.Errorf("after clear-bad-reads, health says:\n%s", out)
	}
}
