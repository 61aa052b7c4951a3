package integration

import (
	"syscall"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/harness"
	"github.com/capstan-fs/capstan/integration/internal/site"
)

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
