package faults

import (
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// TestLoad checks that busy processors and disks are not taken for failed ones.
func TestLoad(t *testing.T) {
	onRequest(t, "fault-load")
	lasts := time.Duration(site.Number(t, "MINUTES", 10)) * time.Minute
	c := newCluster(t, "", site.Options{Disks: true, OSDDisks: 2, Limit: lasts + 10*time.Minute})
	k := startCheckers(c, 1)
	// These show every failover, boot of an OSD, change of a PG and eviction.
	const identities = `capstan fs dump --json; capstan blocklist ls --json; capstan osd dump --json | grep -E '"(up|boot_epoch)"'; ` +
		`capstan pg ls --json | grep '"interval"'`
	// The balancer would change the members of PGs too.
	c.Admin.Must("capstan config set balance_every 0")
	c.AwaitHealthy()
	before := c.Admin.Must(identities)
	streamer := c.clients[0]
	streamer.Must("sh -c 'while [ ! -e stop ]; do dd if=/dev/zero of=mnt/stream bs=1M count=256 conv=notrunc,fsync status=none || exit; " +
		"echo >>rounds; done; touch stopped' &")

	var spinners []*exec.Cmd
	for range site.Number(t, "LOAD", 20) {
		cmd := exec.CommandContext(t.Context(), "sh", "-c", "while :; do :; done", c.Admin.Dir) // by which leash finds it
		must(t, cmd.Start())
		spinners = append(spinners, cmd)
	}
	for end := time.Now().Add(lasts); time.Now().Before(end); time.Sleep(5 * time.Second) {
		k.awaitProgress()
		k.checkHistories()
	}
	load, err := os.ReadFile("/proc/loadavg")
	must(t, err)
	for _, cmd := range spinners {
		must(t, cmd.Process.Kill())
		_ = cmd.Wait() // it was killed
	}
	streamer.Must("touch stop")
	site.AwaitSuccess(t, streamer.Node, "test -e stopped")
	t.Log("MiB streamed:", streamer.Must("echo $((256 * $(wc -l <rounds)))"))

	if after := c.Admin.Must(identities); after != before {
		t.Fatalf("a daemon or client was taken for dead. Before:\n%s\nAfter:\n%s", before, after)
	}
	t.Logf("%v at load average %s: no failover, no eviction; the longest step took %.1f s",
		lasts, strings.Fields(string(load))[0], k.longestStep().Seconds())
	k.finish()
}
