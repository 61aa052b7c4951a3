package integration

import (
	"encoding/json"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/app/cluster/health"
)

// The second of two servers has no vote, but it has the newer log and a copy of each file.
func TestAnImageOfTheFirstOfTwoServers(t *testing.T) {
	site.New(t, site.Options{OSDSize: "128MiB", Limit: 15 * time.Minute, Grown: func(c *site.Cluster) {
		if len(c.Servers) == 1 {
			c.TakeImages()
		} else if len(c.Servers) == 2 {
			restoreSecondOfTwo(t, c)
		}
	}})
}

func restoreSecondOfTwo(t *testing.T, c *site.Cluster) {
	first, second := c.Servers[0], c.Servers[1]
	awaitReplicas := func() {
		c.AwaitServers(second, 2)
		awaitCommand(t, second.Node, "capstan status --json", func(out string) bool {
			var s health.Status
			return json.Unmarshal([]byte(out), &s) == nil && s.PGs.Clean == s.PGs.Total && !strings.Contains(out, "POOL_SIZE_ONE")
		})
	}
	awaitReplicas()
	client := c.AddObserver("")
	client.Must("echo kept >mnt/file && sync mnt/file mnt")
	client.Unmount()

	first.Stop(syscall.SIGKILL)
	first.PutBack(1)
	first.Start()
	site.AwaitSuccess(t, first.Node, "test -e var/lib/capstan/mon.node1/store/stale.json")

	// A monitor that has restarted without a leader has to make the backup from its log.
	second.Stop(syscall.SIGKILL)
	second.Start()
	backup := second.Dir + "/monitors.backup"
	site.AwaitSuccess(t, second.Node, "capstan mon backup "+backup)
	second.Stop(syscall.SIGTERM)
	second.Must("mv var/lib/capstan/mon.node2 aside")
	second.Must("capstan mon restore " + backup + " --data var/lib/capstan/mon.node2 --without osd.0")
	// The monitors may have no record of writes that are so recent. If the older disk then booted first, its PGs
	// would wait for `pg revive`.
	first.Stop(syscall.SIGTERM)
	second.Start()
	awaitOutput(t, second.Node, "capstan status", `(?ms)^osd\.0 +DOWN.*^osd\.1 +up`)
	first.Start()
	awaitReplicas()
	client.Mount()
	client.Must("grep -q kept mnt/file")
	client.Unmount()
	first.Must("capstan daemon mon.node1 clear-bad-reads")
	first.Must("capstan daemon osd.0 clear-bad-reads")
}

func TestAnImageThatHasServedAndIsRestarted(t *testing.T) {
	c := site.New(t, site.Options{OSDSize: "128MiB", Limit: 15 * time.Minute, Grown: (*site.Cluster).TakeImages})
	client := c.AddClient("capstan", "")
	first, others := c.Servers[0], c.Servers[1:]
	client.Must("echo kept >mnt/file && sync mnt/file mnt")
	client.Unmount()
	for _, s := range c.Servers {
		s.Stop(syscall.SIGTERM)
	}
	// This image knows the second monitor, so its server may find the real cluster before it is exposed.
	first.PutBack(2)
	first.Start()
	awaitOutput(t, first.Node, "capstan status", `(?m)^osd\.0 +up`)
	first.Must("capstan pool create extra size=1 pg_num=2")
	first.Stop(syscall.SIGTERM)

	for _, s := range others {
		s.Start()
	}
	awaitOutput(t, c.Admin, "capstan status", `mon\.node[23] \(leads\)`)
	first.Start()
	awaitOutput(t, c.Admin, "capstan health", `osd\.0 .*has run in a second cluster`)
	client.Mount()
	client.Must("grep -q kept mnt/file")
	client.Unmount()
	awaitOutput(t, c.Admin, "capstan health", `it can be replaced`)
	c.ReplaceDisk("osd.0")
	c.Heal()
}

// Version 0.6.0 sets the cluster up, so the images have its stores. The image of a whole server has its
// program too.
func TestEarlyImagesOfAnOlderRelease(t *testing.T) {
	old := harness.BinaryOf(t, "0.6.0")
	c := site.New(t, site.Options{Program: old, OSDSize: "128MiB", Limit: 15 * time.Minute, Grown: (*site.Cluster).TakeImages})
	oldClient, client := c.AddClient(old, ""), c.AddClient("capstan", "")
	first, others := c.Servers[0], c.Servers[1:]
	for _, s := range []*site.Server{others[0], first, others[1]} {
		s.Stop(syscall.SIGTERM)
		s.Program = "capstan"
		s.Start()
		c.AwaitHealthy()
		oldClient.Must("echo kept >mnt/" + s.Name + " && sync mnt/" + s.Name + " mnt")
	}
	oldClient.Unmount()
	client.Unmount()
	wantFiles := func(on *site.Client) {
		t.Helper()
		on.Mount()
		on.Must("grep -q kept mnt/node1 && grep -q kept mnt/node2 && grep -q kept mnt/node3")
		on.Unmount()
	}

	// The old program leads itself, knows the second monitor, and sends its log there.
	for _, s := range c.Servers {
		s.Stop(syscall.SIGKILL)
	}
	first.PutBack(2)
	first.Program = old
	first.Start()
	awaitOutput(t, first.Node, old+" status", `mon\.node1 \(leads\)`)
	awaitOutput(t, client.Node, "capstan status", `passed over`)
	for _, s := range others {
		s.Start()
	}
	awaitOutput(t, client.Node, "capstan health", `mon\.node1 .* leads a second cluster`)
	wantFiles(client)

	first.Stop(syscall.SIGKILL)
	first.PutBack(1)
	first.Program = "capstan"
	first.Start()
	awaitOutput(t, c.Admin, "capstan health", `MON_DAMAGED .*old copy`)
	c.AwaitServers(first, 3)
	wantFiles(oldClient)
}
