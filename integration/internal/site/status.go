package site

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// AwaitStatus polls `capstan status` until ok accepts it.
func (c *Cluster) AwaitStatus(what string, ok func(health.Status) bool) (s health.Status) {
	c.t.Helper()
	testkit.Await(c.t, what, func() error {
		out, err := c.Admin.Run("capstan status --json 2>status.log")
		s = health.Status{}
		if json.Unmarshal([]byte(out), &s) != nil || !ok(s) {
			return fmt.Errorf("status (%v):\n%s", err, out)
		}
		return nil
	})
	return s
}

// AwaitHealthy waits until every daemon runs and every PG is clean.
func (c *Cluster) AwaitHealthy() health.Status {
	c.t.Helper()
	return c.AwaitStatus("health ok", func(s health.Status) bool {
		// With a rank on each server there is no standby, on purpose.
		unwell := slices.ContainsFunc(s.Warnings, func(w health.Warning) bool { return w.Code != "STANDBYS_TOO_FEW" || c.Ranks < 3 })
		return !unwell && len(s.Mons) == 3 && len(s.OSDs) == 3*max(1, len(c.Servers[0].osdDisks)) && len(s.Ranks) >= c.Ranks &&
			len(s.Standbys) == 3-len(s.Ranks) && s.PGs.Filling == 0 && s.Growing == nil
	})
}

// Roles returns the servers of the monitors' leader and of rank 0.
func (c *Cluster) Roles() (leader, holder *Server) {
	c.t.Helper()
	c.AwaitStatus("a leader and rank 0", func(status health.Status) bool {
		leader, holder = nil, nil
		for _, s := range c.Servers {
			here := func(addr string) bool { return strings.HasPrefix(addr, s.IP+":") }
			if slices.ContainsFunc(status.Mons, func(m health.MonStatus) bool { return m.State == "leads" && here(m.Addr) }) {
				leader = s
			}
			if len(status.Ranks) > 0 && here(status.Ranks[0].Addr) {
				holder = s
			}
		}
		return leader != nil && holder != nil
	})
	return leader, holder
}

// ExplainFailure logs what waits if the test has failed. Defer it, so that the last fault is still in place.
func (c *Cluster) ExplainFailure() {
	if !c.t.Failed() {
		return
	}
	show := func(node *harness.Node, command string) {
		out, err := node.Run("timeout 20 capstan " + command)
		c.t.Logf("capstan %s on %s (%v):\n%s", command, node.Name, err, out)
	}
	show(c.Admin, "health")
	show(c.Admin, "events --since 15m")
	for _, client := range c.Clients {
		show(client.Node, "why")
	}
}
