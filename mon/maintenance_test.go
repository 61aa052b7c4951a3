package mon

import (
	"encoding/json"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/capstan-fs/capstan/clustermap"
	"github.com/capstan-fs/capstan/crush"
	"github.com/capstan-fs/capstan/wire"
)

// serversWithDisks makes the servers s0, s1 and so on. The first three have a monitor. Each PG holds 1 GiB.
func serversWithDisks(t *testing.T, servers, disks int) *stage {
	g := newStage(t, Empty(), true)
	g.force(&Bootstrap{Cluster: wire.UUID{1}, Size: 3, MinSize: 2, MetaPGs: 32, DataPGs: 256, Adaptive: true})
	var boots []Change
	for n := range servers {
		r := registration(n+1, fmt.Sprint("s", n))
		for d := range disks {
			r.Server.Disks = append(r.Server.Disks, Disk{Key: fmt.Sprint(d), OSD: wire.NoOSD})
			boot := bootOf(n*disks+d, 1, 1)
			boot.Host = r.Server.Name
			boots = append(boots, boot)
		}
		g.force(r)
	}
	g.force(boots...)
	for pg := range g.s.OSD.PGs {
		g.l.pgStats[pg] = wire.PGStat{PG: pg, Bytes: 1 << 30}
	}
	return g
}

func TestHoldOutlastsTheLeaderAndExpires(t *testing.T) {
	g := serversWithDisks(t, 7, 1)
	g.l.SetUnixTime(1000)
	for command, refusal := range map[string]string{"s0 0s": "from 1s to 30d", "s0 721h": "from 1s to 30d", "s0,x 1h": `no server "x"`, "s0,s2 1h": ""} {
		if got := g.command(strings.Fields("server hold " + command)...); !strings.Contains(got, refusal) || refusal == "" && got != "" {
			t.Errorf("server hold %s: got %q, want %q", command, got, refusal)
		}
	}
	restored, err := DecodeState(g.s.Encode())
	if err != nil {
		t.Fatal(err)
	}
	g = newStage(t, restored, false)
	g.l.set.OutAfter = 10 * second
	check := func(unixTime int64, held int, out ...wire.OSDID) {
		t.Helper()
		g.l.SetUnixTime(unixTime)
		g.pass(20*second, 2, 3, 4, 5, 6)
		got := slices.DeleteFunc(g.s.OSD.OSDIDs(), func(id wire.OSDID) bool { return g.s.OSD.OSDs[id].In })
		if rows := g.l.showMaintenance().([]MaintenanceRow); !slices.Equal(got, out) || len(rows) != held {
			t.Errorf("at %d, OSDs %v are out and the holds are %v; want %v and %d", unixTime, got, rows, out, held)
		}
	}
	check(4599, 2, 1)
	g.command("server", "release", "s2")
	check(4599, 1, 1)
	check(4600, 0, 0, 1)
}

func (g *stage) drain(servers string) error {
	g.t.Helper()
	args, err := json.Marshal([]string{"server", "drain", servers})
	if err != nil {
		g.t.Fatal(err)
	}
	c, err := g.l.Plan(&wire.MonCommand{Args: args})()
	if err == nil {
		g.force(c)
	}
	return err
}

// balanced applies the balancer's moves until it has none.
func balanced(t *testing.T, s State) State {
	for {
		off, on := Balance(s.OSD, func(wire.PGID) uint64 { return 1 << 30 }, fineTolerance, balanceMoves)
		if len(off)+len(on) == 0 {
			return s
		}
		var err error
		if s, err = s.Apply(&Except{Off: off, On: on}); err != nil {
			t.Fatal(err)
		}
	}
}

// copiesBetween counts the replicas that must be made on the way from one map to another.
func copiesBetween(from, to *clustermap.OSDMap) (n int) {
	for pg := range to.PGs {
		for _, id := range to.Wanted(pg) {
			if !slices.Contains(from.Wanted(pg), id) {
				n++
			}
		}
	}
	return n
}

func TestRetirementCopiesEachReplicaOnce(t *testing.T) {
	for _, servers := range []string{"s1", "s1,s4"} {
		g := serversWithDisks(t, 6, 3)
		g.s = balanced(t, g.s)
		g.force()
		before, leaving, held := g.s, g.s.osdsOf(serverNames(servers)...), 0
		byOSD := before
		for _, id := range leaving {
			for pg := range before.OSD.PGs {
				if slices.Contains(before.OSD.Wanted(pg), id) {
					held++
				}
			}
			byOSD, _ = byOSD.Apply(&OSDPlace{ID: id, In: true})
		}
		for range 2 { // the request may be repeated
			if err := g.drain(servers); err != nil {
				t.Fatal(err)
			}
		}
		if epochs := g.s.OSD.Epoch - before.OSD.Epoch; epochs != 1 || len(g.s.Mon.Mons) != 4 {
			t.Errorf("%s: the drain took %d epochs and left the monitors %v", servers, epochs, g.s.Mon.Mons)
		}
		copies := copiesBetween(before.OSD, g.s.OSD)
		later := copiesBetween(g.s.OSD, balanced(t, g.s).OSD)
		plain := copiesBetween(before.OSD, byOSD.OSD) + copiesBetween(byOSD.OSD, balanced(t, byOSD).OSD)
		t.Logf("%s holds %d replicas: %d copies, and the balancer adds %d; with `osd drain`, %d in all", servers, held, copies, later, plain)
		if copies != held || later > held/20 {
			t.Errorf("%s holds %d replicas: %d copies, and the balancer adds %d", servers, held, copies, later)
		}
	}
}

func TestRetirementIsRefusedOrCancelled(t *testing.T) {
	g := serversWithDisks(t, 4, 1)
	refused := func(servers, why string) {
		t.Helper()
		if err := g.drain(servers); err == nil || !strings.Contains(err.Error(), why) {
			t.Errorf("draining %s: got %v, want %q", servers, err, why)
		}
	}
	refused("s9", `no server "s9"`)
	refused("s0,s1", "without s0, s1 there are 2")
	g.force(&Usage{OSDs: []OSDUsage{{ID: 2, Total: 1 << 40, Used: 920 << 30}}})
	refused("s0", "osd.2 would receive")
	g.force(&Usage{OSDs: []OSDUsage{{ID: 2, Total: 1 << 40}}}, &OSDPlace{ID: 0, In: true, Reweight: crush.One / 2})
	g.refuses(&ServerStopDrained{Servers: []string{"s0"}}, "not being retired")

	if err := g.drain("s0"); err != nil {
		t.Fatal(err)
	}
	refused("s1", "there are 2")
	g.refuses(&ServerStopDrained{Servers: []string{"s0"}}, "has a monitor")
	g.force(&MonRemove{Name: "s0"})
	g.refuses(&ServerStopDrained{Servers: []string{"s0"}}, "takes part in")
	if restored, err := DecodeState(g.s.Encode()); err != nil || !reflect.DeepEqual(restored.Servers, g.s.Servers) {
		t.Errorf("a snapshot restores %+v (%v), want %+v", restored.Servers, err, g.s.Servers)
	}
	g.command("server", "keep", "s0")
	if got := g.s.OSD.OSDs[0].Reweight; got != crush.One/2 || g.s.Servers.Maintenance != nil {
		t.Errorf("after the cancellation, the reweight is %d and the records are %v", got, g.s.Servers.Maintenance)
	}
}
