package mon

import (
	"fmt"
	"slices"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/wire"
)

// withServers gives each OSD of racked a server, and the first three a monitor.
func withServers(g *stage) *stage {
	g.s.Servers = &ServerTable{}
	g.s.Mon = &clustermap.MonMap{}
	for _, id := range g.s.OSD.OSDIDs() {
		server := Server{Name: fmt.Sprint("h", id), Disks: []Disk{{OSD: id}}}
		g.s.Servers.Servers = append(g.s.Servers.Servers, server)
		if id < 3 {
			g.s.Mon.Mons = append(g.s.Mon.Mons, server.monitor())
		}
	}
	g.l.state = g.s
	return g
}

func TestAMovedMonitorCrowdsNoRack(t *testing.T) {
	for want, racks := range map[string][]string{
		"h3": {"", "", "", ""},
		"h5": {"r0", "r1", "r2", "r0", "r1", "r2"},
		"h4": {"r0", "r1", "r2", "r0", "r3"},
		"":   {"r0", "r1", "r2", "r0", "r1"},
	} {
		g := withServers(racked(t, true, racks...))
		if heir, _ := g.s.MonitorHeir("h2"); heir.Name != want {
			t.Errorf("with the racks %v the heir is %q, want %q", racks, heir.Name, want)
		}
	}
}

func TestARemovedServersMonitorStaysInItsRack(t *testing.T) {
	for _, monitors := range []int{3, 5} {
		g := withServers(racked(t, true, "r0", "r1", "r2", "r0", "r1", "r2"))
		g.s.Policy = &Policy{KeepsFormer: true}
		g.s.Servers.Servers[2].Disks = nil
		for _, server := range g.s.Servers.Servers[3:monitors] {
			g.s.Mon.Mons = append(g.s.Mon.Mons, server.monitor())
		}
		next, err := g.s.Apply(&ServerRemove{Name: "h2"})
		if err != nil {
			t.Fatal(err)
		}
		if _, has := next.Mon.ByName("h5"); !has || len(next.Mon.Mons) != monitors {
			t.Errorf("of %d monitors, these are left: %v", monitors, next.Mon.Mons)
		}
	}
}

func TestAMonitorIsAbandonedOnlyAfterItsOSDsAndWithoutAHold(t *testing.T) {
	g := withServers(racked(t, true, "", "", "", ""))
	wantAfter := func(seconds int, want ...string) {
		t.Helper()
		for range seconds {
			g.now += second
			for _, id := range []wire.OSDID{0, 1, 3} {
				o := g.s.OSD.OSDs[id]
				g.step(Message{Peer: o.Instance, Msg: &wire.OSDStats{ID: id, Instance: o.Instance}})
			}
			g.step(Tick{})
		}
		if got := g.l.AbandonedMonitors(); !slices.Equal(got, want) {
			t.Errorf("abandoned: %v, want %v", got, want)
		}
	}
	wantAfter(500)
	wantAfter(200, "h2")
	g.force(&ServerHold{Servers: []string{"h2"}, Until: 1 << 40})
	wantAfter(1)
}
