package integration

import (
	"slices"
	"testing"
	"time"

	"github.com/capstan-fs/capstan/integration/internal/site"
	"github.com/capstan-fs/capstan/internal/testkit/seeds"
)

// Each sickness strikes the server of the leading monitor, and lasts until synced writes have ended
// beside it. make faults has the other kinds and victims.
func TestWritesGoOnBesideASickServer(t *testing.T) {
	c := site.New(t, site.Options{Disks: true, OSDDisks: 1, Limit: 8 * time.Minute})
	client := c.AddClient("capstan", "")
	in := site.Injector{Cluster: c, Rand: seeds.Rand(t)}
	for _, k := range site.Sicknesses {
		if !slices.Contains([]string{"closed-ports", "hung-disk", "hung-state"}, k.Name) {
			continue
		}
		leader, _ := c.Roles()
		for _, s := range c.Servers { // after an election their daemons will have to write these again
			s.Must("rm -f $CAPSTAN_CONF.mons")
		}
		client.Must(syncedWrites)
		patient := k.Begin(in, leader)
		t.Log(patient.AwaitVerdict())
		site.AwaitSuccess(t, c.Admin, "capstan config set recovery_rate 500MiB")
		client.Must(syncedWrites)
		patient.Repair()
		c.AwaitHealthy()
	}
}
