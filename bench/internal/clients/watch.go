package clients

import (
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/capstan-fs/capstan/bench/internal/rig"
)

// watching matches the stacks of accounting and admin commands.
var watching = regexp.MustCompile(`internal/(\w+/)?(accounting|usage|admin)\.|topService|UsageReport|[hH]andshake`)

// Watch measures what an open dashboard and `capstan top` together cost a rank with TLS.
//
// In row "read" each client has something to report and the rank has no requests, so the CPU time
// that watching adds is all of its fixed cost. In rows "private" and "shared" the clients create
// files as fast as they can, and perf finds the share of the rank's samples that is due to watching.
func Watch() {
	rows := flag.String("rows", "read private shared", "what the clients do")
	clients := rig.Count("clients", 500, "sessions")
	seconds := rig.Count("time", 20, "`seconds` of each measurement")
	w := rig.Setup()
	for _, row := range rig.List(*rows) {
		if !slices.Contains([]string{"read", "private", "shared"}, row) {
			rig.Failf("row %q is not read, private or shared", row)
		}
		rig.Scope(func() { watchRow(w.Up("--secure"), row, *clients, *seconds) })
	}
}

func watchRow(c rig.Cluster, row string, clients, seconds int) {
	c.Run("auth", "create", "watcher", "--role", "admin", "--out", c.Dir+".admin")
	mds := c.Pid("mds.a")
	rig.Start(rig.Command(rig.Self, "creates", "-conf", c.Conf, fmt.Sprint("-mds=", mds), fmt.Sprint("-clients=", clients),
		"-creates=100000000", fmt.Sprint("-shared=", row == "shared"), fmt.Sprint("-read=", row == "read")))
	time.Sleep(8 * time.Second)
	if row == "read" {
		time.Sleep(25 * time.Second) // for the flushes of the new files
		alone := percent(mds, seconds)
		watch(c)
		fmt.Printf("read: %.2f %% of a CPU unwatched, %.2f %% watched\n", alone, percent(mds, seconds))
	} else {
		watch(c)
		rig.Run("perf", "record", "-q", "-e", "cpu-clock", "-F", "999", "-g", "-p", fmt.Sprint(mds), "-o", c.Dir+".perf",
			"--", "sleep", fmt.Sprint(seconds))
		stacks := strings.Split(strings.TrimSpace(rig.Run("perf", "script", "-i", c.Dir+".perf", "-F", "comm,ip,sym")), "\n\n")
		all := len(stacks)
		due := float64(all - len(slices.DeleteFunc(stacks, watching.MatchString)))
		fmt.Printf("%s: %.2f %% of a CPU, %.2f %% of %d samples\n", row, due/10/float64(seconds), 100*due/float64(all), all)
	}
	if rig.Read(c.Dir+".top") == "" {
		rig.Failf("capstan top has printed nothing")
	}
}

// watch runs both tools over the network, and asks as a page that shows the locks of the root does.
func watch(c rig.Cluster) {
	start := func(output string, args ...string) {
		cmd, file := rig.Command(args...), rig.Get(os.Create(output))
		cmd.Stdout = file
		rig.Start(cmd)
		rig.Must(file.Close())
	}
	start(c.Dir+".top", c.Capstan, "top", "--conf", c.Dir+".admin", "--json", "--count", "0")
	start(c.Dir+".url", c.Capstan, "dashboard", "--conf", c.Dir+".admin", "--listen", "127.0.0.1:0", "--token-file", c.Dir+".token")
	var url string
	rig.Await(time.Minute, func() error { _, err := fmt.Sscan(rig.Read(c.Dir+".url"), &url); return err })
	start(c.Dir+".page", "sh", "-c", `while sleep 1; do curl -sSf --noproxy '*' -H "Authorization: Bearer $(cat "$1")" "$2api/state" "$2api/inode?path=/"; done`,
		"sh", c.Dir+".token", url)
	time.Sleep(6 * time.Second)
}

// percent returns the share of a CPU that a process uses in the next seconds.
func percent(pid, seconds int) float64 {
	ran := func() (ns float64) {
		for _, task := range rig.Get(filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))) {
			ns += rig.Sum(rig.Numbers(`^(\d+)`, rig.Read(task)))
		}
		return ns
	}
	before := ran()
	time.Sleep(time.Duration(seconds) * time.Second)
	return (ran() - before) / 1e7 / float64(seconds)
}
