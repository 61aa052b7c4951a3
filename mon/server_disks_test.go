package mon

import (
	"testing"

	"github.com/capstan-fs/capstan/crush"
)

func (g *stage) wantLocation(osd int32, rack, host string) {
	g.t.Helper()
	want := crush.Location{Root: RootName, Rack: rack, Host: host}
	if got := locationOf(&g.s.OSD.Crush, osd); got != want {
		g.t.Errorf("osd.%d is at %+v, want %+v", osd, got, want)
	}
}

// Under its former host, the disk could share a machine with another replica of its PGs.
func TestMovedDiskFollowsItsServer(t *testing.T) {
	g := founded(t, 1, 1)
	g.force(registration(1, "dead", "x"))
	g.bootOn("n", 0)
	g.bootOn("dead", 1)
	g.force(&OSDCrush{ID: 1, Weight: 3 * crush.One})

	adoption, boot := registration(0, "n", "x", "moved"), bootOf(1, 1, 1)
	adoption.Server.Disks[1].OSD, boot.Host = 1, "n"
	boot.Instance.Nonce += 100
	g.force(adoption, boot)
	g.wantLocation(1, "", "n")
	g.force(&ServerRemove{Name: "dead"})
	if d, _ := g.s.OSD.Crush.Device(1); d.Weight != 3*crush.One || !g.s.OSD.OSDs[1].Up {
		t.Errorf("osd.1 is %+v, %+v", d, g.s.OSD.OSDs[1])
	}
}

func TestNewDiskLeavesItsServerInItsRack(t *testing.T) {
	g := founded(t, 1, 1)
	g.bootOn("n", 0)
	g.force(&OSDCrush{ID: 0, Rack: "r1", Weight: -1}, registration(0, "n", "x", "y"))
	g.bootOn("n", 1)
	g.wantLocation(0, "r1", "n")
	g.wantLocation(1, "r1", "n")
}
