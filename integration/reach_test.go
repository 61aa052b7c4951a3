package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
	"github.com/capstan-fs/capstan/internal/testkit"
)

// timedStep runs commands that would hang if the mount did not find another way, and logs their time.
func timedStep(t *testing.T, what string, on *site.Client, commands string) {
	t.Helper()
	began := time.Now()
	on.Must("bash -ec '" + commands + "'")
	t.Logf("%s: %.1f s", what, time.Since(began).Seconds())
}

// dropPackets replaces a host's firewall. The rules act at ingress, so that no sender gets an error.
func dropPackets(on *harness.Node, matches ...string) {
	rules := ""
	for _, match := range matches {
		rules += match + " drop; "
	}
	on.Must("nft 'flush ruleset; table ip test { chain in { type filter hook input priority 0; " + rules + "}; }'")
}

func wantNoEviction(t *testing.T, c *site.Cluster) {
	t.Helper()
	for _, client := range c.Clients {
		if strings.Contains(client.Log(), "evicted") {
			t.Errorf("%s has lost its session", client.Name)
		}
	}
}

const syncedWrites = "for i in {1..12}; do dd if=/dev/urandom of=mnt/f$i bs=64k count=1 conv=fsync,notrunc; done"

func TestAMountNeedsOnlyOneFollowerMonitor(t *testing.T) {
	c := site.New(t, site.Options{Limit: 6 * time.Minute})
	client := c.AddClient("capstan", "")
	leader, _ := c.Roles()
	others := slices.DeleteFunc(slices.Clone(c.Servers), func(s *site.Server) bool { return s == leader })
	client.Must(syncedWrites)
	c.LAN.Partition(harness.Path{From: client.Node, To: leader.Node}, harness.Path{From: leader.Node, To: client.Node})
	// The mount cannot use that server's other daemons, and must learn that they have failed.
	defer leader.Pause(site.MDSProcess)()
	defer leader.Pause(site.OSDProcess)()
	timedStep(t, "OSD failure", client, syncedWrites)

	_, holder := c.Roles()
	resume := holder.Pause(site.MDSProcess)
	timedStep(t, "MDS failover", client, "mkdir mnt/d; sync mnt/d; stat -f mnt")
	resume()

	status := c.AwaitStatus("the monitors", func(s health.Status) bool { return len(s.Mons) == 3 })
	_, port, _ := strings.Cut(status.Mons[0].Addr, ":")
	for _, hidden := range others {
		dropPackets(client.Node, fmt.Sprintf("ip saddr %s tcp sport %s", hidden.IP, port))
		client.Unmount()
		client.Mount()
		timedStep(t, "a new mount without "+hidden.Name, client, syncedWrites+"; test $(stat -f -c %b mnt) -gt 0")
	}
}

// killFlows silently drops both directions of a client's present TCP streams, like a firewall that has
// lost its state. New streams pass.
func killFlows(t *testing.T, c *site.Cluster, client *site.Client) {
	var ports []string
	// The mount replaces a dead stream in the background, or when it next needs that peer.
	testkit.Await(t, "streams to a monitor, a rank and three OSDs", func() error {
		ports = strings.Fields(client.Must(`stat -f mnt >/dev/null; ss -Htn state established | awk '{sub(/.*:/, "", $3); print $3}'`))
		if len(ports) < 5 {
			return fmt.Errorf("the mount uses the ports %v", ports)
		}
		return nil
	})
	slices.Sort(ports)
	ports = slices.Compact(ports) // streams to different peers can share a port
	set := "{ " + strings.Join(ports, ", ") + " }"
	dropPackets(client.Node, "tcp dport "+set)
	for _, s := range c.Servers {
		dropPackets(s.Node, "ip saddr "+client.IP+" tcp sport "+set)
	}
}

func TestAMountReplacesDeadStreams(t *testing.T) {
	harness.Need(t, "ss")
	c := site.New(t, site.Options{Limit: 6 * time.Minute})
	writer := c.AddClient("capstan", "")
	reader := c.AddClient("capstan", "")

	writer.Must(syncedWrites + "; echo idle >mnt/idle; sync mnt/idle mnt")
	killFlows(t, c, writer)
	timedStep(t, "a revoke to an idle mount", reader, "echo more >>mnt/idle; grep idle mnt/idle")

	timedStep(t, "writes on dead streams to the OSDs", writer, syncedWrites)
	killFlows(t, c, writer)
	timedStep(t, "a buffered write", writer, "echo buffered | dd of=mnt/f1 conv=notrunc")
	timedStep(t, "a revoke that needs a flush", reader, "grep -q buffered mnt/f1")
	timedStep(t, "further use", writer, "mkdir mnt/d; sync mnt/d; stat -f mnt")
	wantNoEviction(t, c)
	for _, peer := range []string{"mds", "osd"} {
		if !slices.ContainsFunc(strings.Split(writer.Log(), "\n"), func(line string) bool {
			return strings.Contains(line, "giving up a TCP stream") && strings.Contains(line, peer)
		}) {
			t.Errorf("the mount has left its dead streams to an %s to TCP's timeout", peer)
		}
	}
}
