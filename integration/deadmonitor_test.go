package integration

import (
	"syscall"
	"testing"

	"github.com/capstan-fs/capstan/integration/internal/site"
)

// The dead server returns with the store of a monitor that no longer votes.
func TestTheMonitorOfADeadServerMovesToAFreeOne(t *testing.T) {
	c := site.New(t, site.Options{})
	c.AddServer(site.Options{})
	awaitOutput(t, c.Admin, "capstan osd df", `osd\.3 +up`)
	client := c.AddClient("capstan", "")
	c.Admin.Must("capstan config set osd_out_after 3s")

	dead, other := c.Servers[2], c.Servers[1]
	dead.Stop(syscall.SIGKILL)
	awaitOutput(t, c.Admin, "capstan events", `mon\.node4 +added in place of mon\.node3(?s:.*)mon\.node3 +removed`)
	awaitOutput(t, c.Admin, "capstan status", `mons +3 of 3 in the quorum`)

	c.Admin.Must("capstan config set osd_out_after 1h")
	dead.Start()
	awaitOutput(t, c.Admin, "capstan status", `health +ok\nmons +3 of 3 in the quorum`)
	dead.AwaitEnd(site.MonProcess)
	other.Stop(syscall.SIGKILL) // two of the first three monitors are gone
	client.Must(syncedWrites)
}
