package integration

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/testkit"
)

func TestNewChangesWaitForTheLastMonitor(t *testing.T) {
	release := harness.ReleaseBinary(t)
	c := harness.Up(t, harness.WithBinary(release), harness.Args("--mons", "3", "--osds", "1"))
	old := c.Mount()
	c.UseBinary(harness.Binary(t))
	remote := confElsewhere(t, c)
	refuses(t, c, []string{"mds.a", "upgrade"}, "sessions", remote)
	says(t, c, []string{old}, "sessions")

	// With a long election timeout, the old mon.c follows a new leader.
	c.Kill("mon.a", "mon.b", "mon.c", "mds.a")
	b, err := os.ReadFile(c.Conf())
	must(t, err)
	slow := filepath.Join(t.TempDir(), "slow.conf")
	must(t, os.WriteFile(slow, append(b, "mon_election = \"30s\"\n"...), 0o600))
	oldMonitor := []string{"mon", "--name", "c", "--data", filepath.Join(c.Dir, "mon.c"), "--conf", slow}
	c.Start()
	c.Kill("mon.c")
	saysEventually(t, c, []string{"start mon.c"}, "mon", "rm", "b")
	pid := blocked(t, release, oldMonitor...)
	saysEventually(t, c, []string{"upgrade mon.c"}, "mon", "rm", "b")
	saysEventually(t, c, []string{"3 of 3"}, "status")
	saysEventually(t, c, []string{"mon.c", "0.1.0", "osd.0", "0.1.0", old, "needs upgrade"}, "versions", remote)

	must(t, syscall.Kill(pid, syscall.SIGKILL))
	awaitLastThread(t, pid)
	c.Start()
	saysEventually(t, c, []string{"3 of 3"}, "status")
	testkit.Await(t, "the removal of mon.b", func() bool {
		out, err := c.Run("mon", "rm", "b")
		return err == nil || strings.Contains(out, `no monitor "b"`) // a retry after a change of leader
	})
	must(t, durable(old, "f", []byte("still served")))
	testkit.Await(t, "format 2 for mon.c", func() bool {
		meta, err := os.ReadFile(filepath.Join(c.Dir, "mon.c", "capstan.meta"))
		return err == nil && bytes.Contains(meta, []byte("format = 2"))
	})
}
