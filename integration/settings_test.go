package integration

import (
	"encoding/json"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/settings"
)

func TestClusterSettingsReachEveryDaemon(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--mons", "3", "--ranks", "1", "--slow-op", "5s"))
	clientKey := filepath.Join(t.TempDir(), "client.conf")
	c.Must("auth", "create", "user", "--out", clientKey)
	refuses(t, c, []string{"admin"}, "config", "set", "log_level", "debug", "--conf", clientKey)
	refuses(t, c, []string{"one host"}, "config", "set", "osd_data", "/tmp")
	refuses(t, c, []string{"did you mean log_level"}, "config", "unset", "loglevel")
	says(t, c, []string{"5s", "file", "overrides the cluster's 2s"}, "config", "set", "slow_op", "2s")

	// At once.
	c.Must("config", "set", "mds_cache_memory", "448MiB")
	saysEventually(t, c, []string{"314572800"}, "daemon", "mds.a", "rank", "--json")
	logOf := func(name string) string {
		b, err := os.ReadFile(filepath.Join(c.Dir, "log", name+".log"))
		must(t, err)
		return string(b)
	}
	monLogs := func() string { return logOf("mon.a") + logOf("mon.b") + logOf("mon.c") }
	c.Must("config", "set", "log_level", "debug")
	saysEventually(t, c, []string{"debug", "cluster", "mds.a mon.a mon.b mon.c osd.0 osd.1 osd.2"}, "config", "show", "log_level")
	c.Must("config", "set", "log_level", "error")
	saysEventually(t, c, []string{"error", "cluster", "mds.a mon.a mon.b mon.c osd.0 osd.1 osd.2"}, "config", "show", "log_level")
	c.Must("config", "unset", "log_level")
	if text := monLogs(); !strings.Contains(text, `"level":"debug","daemon"`) || !strings.Contains(text, "config unset log_level") {
		t.Errorf("want a debug line, and an audit line at any level:\n%s", text)
	}

	// At the next start, which follows the loss of the monitor that took the change.
	c.Must("config", "set", "object_size", "1m")
	saysEventually(t, c, []string{"4MiB", "default", "mds.a", "restart for 1MiB"}, "config", "show", "mds.a")
	c.Must("config", "set", "osd_out_after", "1s")
	for _, name := range []string{"mon.a", "mon.b", "mon.c"} {
		if strings.Contains(c.Must("daemon", name, "maps", "--json"), "true") {
			c.Kill(name)
			break
		}
	}
	c.Kill("osd.2", "mds.a")
	saysEventually(t, c, []string{"osd.2", "DOWN, out"}, "osd", "df")
	c.Must("config", "set", "scrub_every", "1d")
	c.Start()
	saysEventually(t, c, []string{"24h", "cluster", "osd.0 osd.1 osd.2"}, "config", "show", "scrub_every")
	var shown settings.Summary
	must(t, json.Unmarshal([]byte(c.Must("config", "show", "--json")), &shown))
	if len(shown.Rows) == 0 || slices.ContainsFunc(shown.Rows, func(r settings.Row) bool { return r.NeedsRestart }) {
		t.Errorf("a restart is still asked for: %+v", shown)
	}

	c.Must("config", "set", "dirty_max", "0")
	m := c.Mount()
	file := filepath.Join(m, "f")
	must(t, os.WriteFile(file, make([]byte, 64<<10), 0o644))
	says(t, c, []string{`"writes_buffered": 0`}, "daemon", m, "status", "--json")
	size := make([]byte, 20)
	n, err := unix.Getxattr(file, "ceph.file.layout.object_size", size)
	if err != nil || string(size[:n]) != "1048576" {
		t.Errorf("object size %q, %v", size, err)
	}
}
