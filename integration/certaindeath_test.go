package integration

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/leash"
)

// The leases here outlast the test's patience, so only a report of the death lets it go on.
func TestCertainDeathWaitsForNoLease(t *testing.T) {
	t.Parallel()
	c := harness.Up(t, harness.Args("--standbys", "2", "--beacon-interval", "1m", "--osd-lease", "1m"))
	mnt, round := c.Mount(), 0
	write := func(after string) {
		t.Helper()
		round++
		const script = `for i in $(seq 16); do dd if=/dev/zero of=$0.$i bs=64k count=1 conv=fsync; done`
		out, err := harness.Ask(40*time.Second, "sh", "-ec", script, filepath.Join(mnt, fmt.Sprint(round)))
		if errors.Is(err, harness.ErrHangs) {
			leash.Timeoutf(t, "no write after %s:\n%s", after, c.Why())
		} else if err != nil {
			t.Fatalf("after %s: %v\n%s", after, err, out)
		}
	}
	write("the start")
	holder, _, _ := ranks(c)
	c.Kill(holder)
	write("a crash of the MDS")
	c.Kill("osd.0")
	write("a crash of an OSD")

	// Another service manager takes the place of the process that `dev up` has left.
	holder, _, _ = ranks(c)
	if out, err := c.Run("report-exit", filepath.Join(c.Dir, holder)); err == nil || !strings.Contains(out, "in use") {
		t.Fatalf("a running MDS was reported: %v\n%s", err, out)
	}
	killWatcher(t, c)
	c.Kill(holder)
	c.Must("report-exit", filepath.Join(c.Dir, holder))
	write("report-exit")
}

func killWatcher(t *testing.T, c *harness.Cluster) {
	t.Helper()
	lines, err := filepath.Glob("/proc/[0-9]*/cmdline")
	if err != nil {
		t.Fatal(err)
	}
	for _, path := range lines {
		var pid int
		args, err := os.ReadFile(path)
		if err != nil || !strings.Contains(string(args), "\x00dev\x00watch\x00--dir\x00"+c.Dir+"\x00") {
			continue
		}
		if _, err = fmt.Sscanf(path, "/proc/%d/", &pid); err == nil {
			err = syscall.Kill(pid, syscall.SIGKILL)
		}
		if err != nil {
			t.Fatal(err)
		}
		return
	}
	t.Fatal("dev up has left no watcher")
}
