package integration

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/lockcert"
)

// Capstan must pass every check of an outage, also those that are reported apart. The short form has
// only the outage with a failover, which frees the locks soonest.
func TestLockcertOutages(t *testing.T) {
	c := site.New(t, site.Options{Limit: 10 * time.Minute})
	rival, away := c.AddClient("capstan", ""), c.AddClient("capstan", "")
	_, holder := c.Roles()
	only := "outage-failover"
	if long() {
		only += ",outage"
	}
	cut, heal := away.CableCommands()
	commands := fmt.Sprintf("--cut %q --heal %q --disturb 'kill -9 %d'", cut, heal, holder.PIDs(site.MDSProcess)[0])
	remote := fmt.Sprintf("--launch 'nsenter --net --target {host}' %d:%s", away.PIDs(site.MountProcess)[0], away.Mountpoint())
	out, err := c.Admin.Run(fmt.Sprintf("capstan lockcert -q --json --patience 2m --only %s %s %s %s", only, commands, rival.Mountpoint(), remote))
	var report lockcert.Report
	if json.Unmarshal([]byte(out), &report) != nil || len(report.Results) == 0 {
		t.Fatalf("no results (%v):\n%s", err, out)
	}
	for _, r := range report.Results {
		if r.Status != lockcert.Pass {
			t.Errorf("%s: %s: %s\n%s", r.Check, r.Status, r.Detail, strings.Join(lockcert.Timeline(r.Trace), "\n"))
		}
	}
	must(t, err)
}
