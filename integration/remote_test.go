package integration

import (
	"bytes"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/localmount"
	"github.com/capstan-fs/capstan/internal/shell/admin"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// confElsewhere copies the configuration to a directory without daemons, as on another host.
func confElsewhere(t *testing.T, c *harness.Cluster) (flag string) {
	t.Helper()
	b, err := os.ReadFile(c.Conf())
	must(t, err)
	path := filepath.Join(t.TempDir(), "laptop.toml")
	must(t, os.WriteFile(path, b, 0o600))
	return "--conf=" + path
}

func pidOfMount(t *testing.T, c *harness.Cluster, mnt string) int {
	t.Helper()
	var status struct{ PID int }
	must(t, json.Unmarshal([]byte(c.Must("daemon", mnt, "status", "--json")), &status))
	return status.PID
}

// saysEventually repeats a command until its output has the words in order.
func saysEventually(t *testing.T, c *harness.Cluster, words []string, args ...string) {
	t.Helper()
	var out string
	defer func() {
		if t.Failed() {
			t.Logf("capstan %q:\n%s", args, out)
		}
	}()
	testkit.Await(t, fmt.Sprintf("%q", words), func() bool {
		out, _ = c.Run(args...) // an error shows in the output
		rest, found := out, true
		for i := 0; found && i < len(words); i++ {
			_, rest, found = strings.Cut(rest, words[i])
		}
		return found
	})
}

func TestOperateOverTheNetwork(t *testing.T) {
	c := harness.Up(t, harness.Args("--secure", "--osds", "1", "--ranks", "2", "--revoke-deadline", "60s", "--session-validity", "60s"))
	a, b, remote := c.Mount(), c.Mount(), confElsewhere(t, c)
	const dir, escaped = "/d\nforged\x1b", `/d\nforged\x1b`
	must(t, setPin(mkdir(t, a+dir), "1"))
	saysEventually(t, c, []string{"rank 1   " + escaped}, "fs", "subtrees", remote)
	holder(t, a+dir+"/f")

	key := filepath.Join(c.Dir, "client.conf")
	c.Must("auth", "create", "user", "--out", key)
	for want, args := range map[string][]string{
		`"rank": 1`:        {"sessions", "--json", "--all"},
		escaped[1:] + "/f": {"caps", dir + "/f"},
		"ifile":            {"locks", a + dir + "/f"},
		"nothing wait":     {"why", dir + "/f"},
		"balancer is":      {"balance", "off"},
		"OSD":              {"osd", "perf"},
		"capstan_up":       {"metrics", "osd.0"},
		"Leader":           {"daemon", "mon.a", "raft"},
		"saved":            {"mon", "backup", filepath.Join(t.TempDir(), "backup")},
	} {
		saysEventually(t, c, []string{want}, append(args, remote)...)
		refuses(t, c, []string{"key"}, append(args, "--conf", key)...)
	}
	says(t, c, []string{"primary"}, "pg", "query", "2.0", remote)
	testkit.Await(t, "an event of rank 1 in the trace", func() bool {
		blocked(t, "sh", "-c", `for i in 1 2 3 4; do sleep 0.1; chmod 60$i "$0"; done`, b+dir+"/f")
		return strings.Contains(c.Must("trace", "--for", "500ms", "--ino", dir+"/f", remote), `"kind":"lock"`)
	})
	saysEventually(t, c, []string{"mds.b", strings.Fields(c.Must("version"))[1], "mon.a", "osd.0", b}, "versions", remote)

	// The stopped mount has caps of rank 1, which a link from a directory of rank 0 needs.
	mkdir(t, b+"/e")
	must(t, os.Symlink("f", b+dir+"/g"))
	for _, m := range []string{a, b} {
		_, err := os.Lstat(m + dir + "/g")
		must(t, err)
	}
	stopped := pidOfMount(t, c, a)
	sigstop(t, stopped)
	defer func() { must(t, syscall.Kill(stopped, syscall.SIGCONT)) }()
	pid := blocked(t, "link", b+dir+"/g", b+"/e/link")
	saysEventually(t, c, []string{"mount " + b, "mds rank 0", "mds rank 1", a, "is stopped"}, "why", strconv.Itoa(pid), remote)
}

func TestMountsOfOtherClustersAreNotAsked(t *testing.T) {
	ours, other := harness.Up(t, harness.Args("--osds", "1")), harness.Up(t, harness.Args("--osds", "1"))
	m := other.Mount()
	refuses(t, ours, []string{"another cluster"}, "caps", m)

	path, err := localmount.ControlSocketOf(m)
	must(t, err)
	must(t, os.Remove(path))
	reg := admin.NewRegistry()
	var asked atomic.Bool
	reg.Register("status", func(json.RawMessage) (any, error) { return asked.Swap(true), nil })
	spy, err := admin.Serve(path, reg)
	must(t, err)
	defer spy.Close()
	// A released tool of another test asks every mount, so one quiet round is enough.
	testkit.Await(t, "a round that does not ask the other cluster's mount", func() bool {
		asked.Store(false)
		ours.Must("status")
		ours.Must("why")
		return !asked.Load()
	})
	other.Must("status")
	if !asked.Load() {
		t.Error("its own cluster did not ask the mount")
	}
}

func TestServerMetricsReachAnotherHost(t *testing.T) {
	lan := harness.NewLAN(t)
	server, scraper := lan.Add("solo"), lan.Add("scraper")
	server.Must("capstan init --advertise 10.0.0.1" + serverDir)
	server.Must("capstan server --osd-size 1g --metrics-listen :9283" + serverDir + " &")
	awaitOutput(t, scraper, `bash -c 'exec 3<>/dev/tcp/10.0.0.1/9283 && printf "GET /metrics HTTP/1.0\r\n\r\n" >&3 && grep ^capstan_up <&3'`,
		`mds.solo.* 1\n.*mon.solo.* 1\n.*osd.0.* 1\n`)
}

func TestHangupReopensLogs(t *testing.T) {
	c := harness.Up(t, harness.Args("--osds", "1"))
	mountLog := filepath.Join(t.TempDir(), "mount.log")
	m := c.Mount("--log", mountLog)
	pids := map[string]int{mountLog: pidOfMount(t, c, m)}
	for _, p := range c.Procs() {
		pids[filepath.Join(c.Dir, "log", p.Name+".log")] = p.PID
	}
	for path, pid := range pids {
		must(t, os.Rename(path, path+".1"))
		must(t, syscall.Kill(pid, syscall.SIGHUP))
		testkit.Await(t, "a new "+path, func() bool {
			b, err := os.ReadFile(path)
			return err == nil && bytes.Contains(b, []byte("log reopened"))
		})
	}
	must(t, durable(m, "f", []byte("still served")))
}
